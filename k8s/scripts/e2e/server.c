// An upstream for requests without a body. It listens on $PORT and answers "$VERSION $GREETING <path>".
// Like many real servers, it opens its port late and exits on SIGTERM without draining.
#define _POSIX_C_SOURCE 200809L
#include <netinet/in.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void *serve(void *argument) {
    int connection = (int)(long)argument;
    FILE *input = fdopen(connection, "r");
    char line[8192], path[256], body[1024];
    while (fgets(line, sizeof line, input) && sscanf(line, "%*s %255s", path) == 1) {
        while (fgets(line, sizeof line, input) && strcmp(line, "\r\n") != 0) {}
        snprintf(body, sizeof body, "%s %s %s", getenv("VERSION"), getenv("GREETING"), path);
        dprintf(connection, "HTTP/1.1 200 OK\r\nContent-Length: %zu\r\n\r\n%s", strlen(body), body);
    }
    fclose(input);
    return nullptr;
}

int main(void) {
    signal(SIGTERM, _exit);
    signal(SIGPIPE, SIG_IGN);
    sleep(1);
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(atoi(getenv("PORT")))};
    if (bind(listener, (struct sockaddr *)&address, sizeof address) != 0 || listen(listener, 128) != 0) {
        perror("listening");
        return 1;
    }
    for (;;) {
        long connection = accept(listener, nullptr, nullptr);
        pthread_t thread;
        if (connection >= 0 && pthread_create(&thread, nullptr, serve, (void *)connection) == 0) pthread_detach(thread);
    }
}
