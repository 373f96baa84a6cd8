// The servers and clients of node/tests/system/transparency.rs.
//
//	peer serve                                 prints its ports as JSON, and serves until its input ends
//	peer SCENARIO PROTOCOL ADDRESS AUTHORITY   prints what a client sees as JSON
package main

import (
	"encoding/json"
	"log"
	"os"
	"sync"
)

// A target is where a client connects, and how.
type target struct{ protocol, address, authority string }

type result = map[string]any

var scenarios = map[string]func(target) result{
	"headers":     oddHeaders,
	"conditional": conditional,
	"posts":       posts,
	"abandon":     abandon,
	"silence":     silence,
	"websocket":   websocket,
	"connect":     connectCalls,
	"statuses":    statuses,
	"calls":       func(to target) result { return calls(to, 1000) },
	"more-calls":  func(to target) result { return calls(to, 10000) },
	"cancel":      cancelCalls,
	"streams":     manyStreams,
}

func main() {
	if os.Args[1] == "serve" {
		serve()
		return
	}
	check(json.NewEncoder(os.Stdout).Encode(scenarios[os.Args[1]](target{os.Args[2], os.Args[3], os.Args[4]})))
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// failures runs a job count times, shared among several callers, and counts its errors by their text.
func failures(callers, count int, job func(number int) error) map[string]int {
	var group sync.WaitGroup
	var lock sync.Mutex
	found := map[string]int{}
	for caller := range callers {
		group.Go(func() {
			for number := caller; number < count; number += callers {
				if err := job(number); err != nil {
					lock.Lock()
					found[err.Error()]++
					lock.Unlock()
				}
			}
		})
	}
	group.Wait()
	return found
}
