package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

type text = wrapperspb.StringValue

// Header values that real programs send.
var oddValues = []string{"", "abc ", " abc", "a\tb\t", "a  b", "gr\u00fc\u00df", `"a,b";q=0.5`, strings.Repeat("x", 3000)}

func serve() {
	listen := func() net.Listener { return must(net.Listen("tcp", "127.0.0.1:0")) }
	web, rpc, relayed := listen(), listen(), listen()
	var generation atomic.Int64
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true)
	go (&http.Server{Handler: routes(&generation), Protocols: protocols}).Serve(web)
	go grpc.NewServer(grpc.UnknownServiceHandler(serveCall)).Serve(rpc)
	go relay(relayed, web.Addr().String(), &generation)
	check(json.NewEncoder(os.Stdout).Encode(result{
		"http": web.Addr().String(), "grpc": rpc.Addr().String(), "relay": relayed.Addr().String(),
	}))
	must(io.Copy(io.Discard, os.Stdin))
}

// relay carries a connection until the generation changes, and then drops its bytes without closing it.
func relay(listener net.Listener, address string, generation *atomic.Int64) {
	for {
		near, born := must(listener.Accept()), generation.Load()
		far := must(net.Dial("tcp", address))
		carry := func(to, from net.Conn) {
			defer to.Close()
			buffer := make([]byte, 32<<10)
			for {
				length, err := from.Read(buffer)
				if err != nil {
					return
				}
				if generation.Load() == born {
					to.Write(buffer[:length])
				}
			}
		}
		go carry(near, far)
		go carry(far, near)
	}
}

func routes(generation *atomic.Int64) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/echo", func(w http.ResponseWriter, r *http.Request) {
		body := must(io.ReadAll(r.Body))
		for at, value := range oddValues {
			w.Header().Add(fmt.Sprint("X-Odd-", at%6), value)
		}
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(result{"target": r.RequestURI, "headers": r.Header, "body": digest(body)})
	})
	mux.HandleFunc("/digest", func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, digest(must(io.ReadAll(r.Body))))
	})
	mux.HandleFunc("/file.txt", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"v1"`)
		http.ServeContent(w, r, "file.txt", time.Unix(1700000000, 0), strings.NewReader(strings.Repeat("0123456789", 500)))
	})
	var waiting sync.WaitGroup
	mux.HandleFunc("/wait", func(w http.ResponseWriter, r *http.Request) {
		waiting.Add(1)
		defer waiting.Done()
		w.Header().Set("X-Accel-Buffering", "no")
		io.WriteString(w, "!")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})
	mux.HandleFunc("/nobody-waits", func(http.ResponseWriter, *http.Request) { waiting.Wait() })
	mux.HandleFunc("/stop-relaying", func(http.ResponseWriter, *http.Request) { generation.Add(1) })
	mux.HandleFunc("/socket", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "websocket" {
			http.Error(w, "no upgrade", http.StatusBadRequest)
			return
		}
		conn, stream, err := http.NewResponseController(w).Hijack()
		check(err)
		defer conn.Close()
		io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		io.Copy(conn, stream)
	})
	mux.Handle("/t.Echo/Say", connect.NewUnaryHandlerSimple("/t.Echo/Say", func(_ context.Context, said *text) (*text, error) {
		if said.Value == "" {
			return nil, connect.NewError(connect.CodeNotFound, errors.New("no such user: "))
		}
		return said, nil
	}, connect.WithIdempotency(connect.IdempotencyNoSideEffects)))
	mux.Handle("/t.Echo/Twice", connect.NewServerStreamHandlerSimple("/t.Echo/Twice",
		func(_ context.Context, said *text, stream *connect.ServerStream[text]) error {
			return errors.Join(stream.Send(said), stream.Send(said))
		}))
	return mux
}

// serveCall does what the method's name says.
func serveCall(_ any, stream grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(stream)
	for said := new(text); stream.RecvMsg(said) == nil; {
		switch method {
		case "/t.Echo/Fail":
			sent, _ := metadata.FromIncomingContext(stream.Context())
			trailers := metadata.MD{"x-odd": sent["x-odd"], "x-odd-bin": sent["x-odd-bin"]}
			for at := range 60 {
				trailers.Set(fmt.Sprint("x-", at), "v")
			}
			stream.SendHeader(metadata.MD{"x-odd": sent["x-odd"]})
			stream.SetTrailer(trailers)
			return status.Error(codes.NotFound, said.Value)
		case "/t.Echo/Hang":
			<-stream.Context().Done()
			return stream.Context().Err()
		default:
			stream.SendMsg(said)
		}
	}
	return nil
}

func digest(bytes []byte) string {
	return fmt.Sprintf("%d %x", len(bytes), sha256.Sum256(bytes))
}
