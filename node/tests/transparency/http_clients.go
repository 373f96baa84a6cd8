package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func (to target) transport() *http.Transport {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(to.protocol == "h1")
	protocols.SetUnencryptedHTTP2(to.protocol == "h2")
	dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("tcp", to.address) }
	return &http.Transport{Protocols: protocols, DialContext: dial, MaxIdleConnsPerHost: 10}
}

func (to target) request(method, path string, body []byte, headers ...string) *http.Request {
	request := must(http.NewRequest(method, "http://"+to.authority+path, bytes.NewReader(body)))
	// Go's own names the version of HTTP.
	request.Header.Set("User-Agent", "peer")
	for at := 0; at < len(headers); at += 2 {
		request.Header.Add(headers[at], headers[at+1])
	}
	return request
}

// seen is all of a response. A JSON body is shown as such.
func seen(response *http.Response, err error) result {
	check(err)
	body := must(io.ReadAll(response.Body))
	var shown any
	if json.Unmarshal(body, &shown) != nil {
		shown = digest(body)
	}
	return result{"status": response.StatusCode, "headers": response.Header, "body": shown}
}

func oddHeaders(to target) result {
	headers := []string{"Cookie", "a=1; b=2"}
	for at, value := range oddValues {
		headers = append(headers, fmt.Sprint("X-Odd-", at%6), value)
	}
	client := to.transport()
	return result{
		"get":  seen(client.RoundTrip(to.request("GET", "/echo?b=%2F&a=1+2&a", nil, headers...))),
		"post": seen(client.RoundTrip(to.request("POST", "/echo", []byte("abc"), headers...))),
		"long": seen(client.RoundTrip(to.request("GET", "/echo?state="+strings.Repeat("s", 12000), nil))),
	}
}

func conditional(to target) result {
	client := to.transport()
	first := seen(client.RoundTrip(to.request("GET", "/file.txt", nil)))
	tag, date := first["headers"].(http.Header).Get("ETag"), first["headers"].(http.Header).Get("Last-Modified")
	found := result{"first": first}
	for name, headers := range map[string][]string{
		"same tag":      {"If-None-Match", tag},
		"listed tag":    {"If-None-Match", `"other", ` + tag},
		"other tag":     {"If-None-Match", `"other"`},
		"same date":     {"If-Modified-Since", date},
		"match":         {"If-Match", tag},
		"no match":      {"If-Match", `"other"`},
		"range":         {"Range", "bytes=5-14"},
		"same range":    {"Range", "bytes=5-14", "If-Range", tag},
		"changed range": {"Range", "bytes=5-14", "If-Range", `"other"`},
	} {
		found[name] = seen(client.RoundTrip(to.request("GET", "/file.txt", nil, headers...)))
	}
	return found
}

// posts sends bodies of many sizes, half of them without a length.
func posts(to target) result {
	client := to.transport()
	return result{"failures": failures(6, 900, func(number int) error {
		body := bytes.Repeat([]byte(fmt.Sprint(number, ",")), []int{1, 300, 40000}[number/6%3])
		request := to.request("POST", "/digest", body)
		if number%2 == 1 {
			request.ContentLength = -1
		}
		response, err := client.RoundTrip(request)
		if err != nil {
			return err
		}
		if answer := string(must(io.ReadAll(response.Body))); answer != digest(body) {
			return fmt.Errorf("%s: %.20s", response.Status, answer)
		}
		return nil
	})}
}

// abandon leaves responses in the middle. The server must notice each.
func abandon(to target) result {
	client := to.transport()
	failed := failures(4, 200, func(int) error {
		response, err := client.RoundTrip(to.request("GET", "/wait", nil))
		if err != nil {
			return err
		}
		defer response.Body.Close()
		_, err = io.ReadFull(response.Body, make([]byte, 1))
		return err
	})
	return result{"failures": failed, "status": must(client.RoundTrip(to.request("GET", "/nobody-waits", nil))).StatusCode}
}

// silence has the relay drop the connection's bytes. A client without a gateway notices by its pings.
func silence(to target) result {
	client := to.transport()
	client.HTTP2 = &http.HTTP2Config{SendPingTimeout: time.Second, PingTimeout: 2 * time.Second}
	works := func(path string, patience time.Duration) bool {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		response, err := client.RoundTrip(to.request("GET", path, nil).WithContext(ctx))
		return err == nil && response.StatusCode == http.StatusOK
	}
	found := result{"before": works("/digest", time.Minute), "during": works("/stop-relaying", time.Second), "after": false}
	for tries := 0; tries < 15 && found["after"] == false; tries++ {
		found["after"] = works("/digest", time.Second)
	}
	return found
}

func websocket(to target) result {
	response := must(to.transport().RoundTrip(to.request("GET", "/socket", nil, "Connection", "Upgrade", "Upgrade", "websocket",
		"Sec-WebSocket-Version", "13", "Sec-WebSocket-Key", "AAAAAAAAAAAAAAAAAAAAAA==")))
	echo := make([]byte, 2)
	if socket, ok := response.Body.(io.ReadWriter); ok {
		must(io.WriteString(socket, "hi"))
		must(io.ReadFull(socket, echo))
	}
	return result{"status": response.StatusCode, "echo": string(echo)}
}

func connectCalls(to target) result {
	ctx, client, found := context.Background(), &http.Client{Transport: to.transport()}, result{}
	for name, options := range map[string][]connect.ClientOption{
		"proto": {},
		"json":  {connect.WithProtoJSON(), connect.WithSendGzip()},
		"get":   {connect.WithHTTPGet(), connect.WithIdempotency(connect.IdempotencyNoSideEffects)},
	} {
		method := func(name string) *connect.Client[text, text] {
			return connect.NewClient[text, text](client, "http://"+to.authority+"/t.Echo/"+name, options...)
		}
		var ends []string
		for _, said := range []string{"hi", ""} {
			if response, err := method("Say").CallUnary(ctx, connect.NewRequest(wrapperspb.String(said))); err != nil {
				ends = append(ends, err.Error())
			} else {
				ends = append(ends, response.Msg.Value)
			}
		}
		stream := must(method("Twice").CallServerStream(ctx, connect.NewRequest(wrapperspb.String("ho"))))
		for stream.Receive() {
			ends = append(ends, stream.Msg().Value)
		}
		found[name] = append(ends, fmt.Sprint(stream.Err()))
	}
	return found
}
