// Answers with its user and the variable GREETING. After a request for /fail it answers 500.
#define _POSIX_C_SOURCE 200809L
#include <netinet/in.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int main(int count, char **arguments) {
    if (count > 1) return atoi(arguments[1]);
    signal(SIGTERM, _exit);
    signal(SIGPIPE, SIG_IGN);
    // The root must be read-only, and the volume writable.
    if (fopen("/file", "w") || !fopen("/scratch/file", "w")) return 1;
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(80)};
    int listener = socket(AF_INET, SOCK_STREAM, 0), status = 200;
    if (bind(listener, (struct sockaddr *)&address, sizeof address) || listen(listener, 64)) return 2;
    for (;;) {
        char request[8192] = {0}, body[256];
        int caller = accept(listener, nullptr, nullptr);
        if (read(caller, request, sizeof request - 1) > 0) {
            if (strstr(request, "GET /fail ")) status = 500;
            int length = snprintf(body, sizeof body, "%d %s", getuid(), getenv("GREETING"));
            dprintf(caller, "HTTP/1.1 %d -\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", status, length, body);
        }
        close(caller);
    }
}
