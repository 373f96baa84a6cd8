package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func (to target) channel() *grpc.ClientConn {
	return must(grpc.NewClient("passthrough:///"+to.address, grpc.WithAuthority(to.authority), grpc.WithNoProxy(),
		grpc.WithTransportCredentials(insecure.NewCredentials())))
}

func say(channel *grpc.ClientConn, said string) error {
	answer := new(text)
	if err := channel.Invoke(context.Background(), "/t.Echo/Say", wrapperspb.String(said), answer); err != nil || answer.Value == said {
		return err
	}
	return errors.New("another message came back")
}

// subscribe opens a stream and reads its first message.
func subscribe(ctx context.Context, channel *grpc.ClientConn) (grpc.ClientStream, error) {
	stream, err := channel.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/t.Echo/Chat")
	if err != nil {
		return nil, err
	}
	return stream, chat(stream)
}

func chat(stream grpc.ClientStream) error {
	return errors.Join(stream.SendMsg(wrapperspb.String("hi")), stream.RecvMsg(new(text)))
}

func statuses(to target) result {
	channel, found := to.channel(), result{}
	ctx := metadata.AppendToOutgoingContext(context.Background(), "x-odd", "abc ", "x-odd", "", "x-odd", " a  b", "x-odd-bin", "\x00 \xff ")
	for at, message := range []string{"no such user: ", " indented", "", "100% gr\u00fc\u00df\n\tnext line\n.", strings.Repeat("long", 500)} {
		var headers, trailers metadata.MD
		err := channel.Invoke(ctx, "/t.Echo/Fail", wrapperspb.String(message), new(text), grpc.Header(&headers), grpc.Trailer(&trailers))
		ended := status.Convert(err)
		found[fmt.Sprint(at)] = result{"code": ended.Code().String(), "message": ended.Message(), "headers": headers, "trailers": trailers}
	}
	return found
}

func calls(to target, count int) result {
	channel := to.channel()
	return result{"failures": failures(6, count, func(number int) error {
		if number%50 == 0 {
			return say(channel, strings.Repeat(fmt.Sprint(number), 30000))
		}
		return say(channel, fmt.Sprint(number))
	})}
}

// cancelCalls gives up many calls while another one stays open on the same channel.
func cancelCalls(to target) result {
	channel := to.channel()
	kept := must(subscribe(context.Background(), channel))
	failed := failures(6, 3000, func(number int) error {
		if number >= 1500 {
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Millisecond)
			defer cancel()
			if err := channel.Invoke(ctx, "/t.Echo/Hang", new(text), new(text)); status.Code(err) != codes.DeadlineExceeded {
				return fmt.Errorf("past its deadline: %w", err)
			}
			return nil
		}
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		_, err := subscribe(ctx, channel)
		return err
	})
	return result{"failures": failed, "kept": fmt.Sprint(chat(kept))}
}

func manyStreams(to target) result {
	channel, streams := to.channel(), make([]grpc.ClientStream, 500)
	opening := failures(6, len(streams), func(number int) (err error) {
		streams[number], err = subscribe(context.Background(), channel)
		return err
	})
	return result{
		"failures": opening,
		"call":     fmt.Sprint(say(channel, "one more")),
		"later":    failures(6, len(streams), func(number int) error { return chat(streams[number]) }),
	}
}
