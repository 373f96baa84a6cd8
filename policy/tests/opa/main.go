// Answers questions as OPA and Go's regexp do, for the tests in policy/tests/policy/dialects.rs.
//
// It reads JSON objects from standard input, and writes one line for each.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"regexp"
	"time"
	_ "time/tzdata"
	"unicode/utf8"

	"github.com/open-policy-agent/opa/v1/ast"
	"github.com/open-policy-agent/opa/v1/rego"
	"github.com/open-policy-agent/opa/v1/topdown"
)

// A question has a module of the package octelium.eval or a pattern, or asks for the list of builtins.
type question struct {
	List     bool
	Module   string
	Now      int64
	Pattern  string
	Template string
	Subjects []string
}

type answer map[string]any

func main() {
	time.Local = time.UTC
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var next question
		if err := in.Decode(&next); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		ask := search
		if next.List {
			ask = list
		} else if next.Module != "" {
			ask = evaluate
		}
		if err := out.Encode(ask(next)); err != nil {
			log.Fatal(err)
		}
	}
}

func list(question) answer {
	names := []string{}
	for _, builtin := range ast.Builtins {
		names = append(names, builtin.Name)
	}
	return answer{"value": names}
}

func search(q question) answer {
	pattern, err := regexp.Compile(q.Pattern)
	if err != nil {
		return answer{"error": err.Error()}
	}
	results := []any{}
	for _, subject := range q.Subjects {
		results = append(results, []any{
			pattern.MatchString(subject),
			append([][]string{}, pattern.FindAllStringSubmatch(subject, -1)...),
			pattern.ReplaceAllString(subject, q.Template),
			pattern.Split(subject, -1),
		})
	}
	return answer{"value": results}
}

// evaluate answers with the value of the rule `result`, if it has one, and with the first error of a builtin, which OPA passes over.
func evaluate(q question) (result answer) {
	defer func() {
		if cause := recover(); cause != nil {
			result = answer{"fatal": "panic"}
		}
	}()
	var ignored []topdown.Error
	result = answer{}
	set, err := rego.New(
		rego.Query("data.octelium.eval.result"),
		rego.Module("", q.Module),
		rego.Time(time.Unix(0, q.Now)),
		rego.BuiltinErrorList(&ignored),
		rego.GenerateJSON(func(term *ast.Term, _ *rego.EvalContext) (any, error) { return tagged(term.Value), nil }),
	).Eval(context.Background())
	if err != nil {
		return answer{"fatal": err.Error()}
	}
	if len(ignored) > 0 {
		result["error"] = ignored[0].Message
	}
	if len(set) > 0 {
		result["value"] = set[0].Expressions[0].Value
	}
	return result
}

// tagged converts a value to JSON. What JSON would alter is wrapped in an object that names its type.
func tagged(value ast.Value) any {
	items := []any{}
	add := func(item *ast.Term) { items = append(items, tagged(item.Value)) }
	switch value := value.(type) {
	case ast.String:
		if !utf8.ValidString(string(value)) {
			return answer{"bytes": []byte(value)}
		}
	case ast.Number:
		return answer{"number": string(value)}
	case *ast.Array:
		value.Foreach(add)
		return items
	case ast.Set:
		value.Foreach(add)
		return answer{"set": items}
	case ast.Object:
		entries := answer{}
		value.Foreach(func(key, item *ast.Term) {
			name, isText := tagged(key.Value).(string)
			if !isText {
				name = "not a string: " + key.String()
			}
			entries[name] = tagged(item.Value)
		})
		return answer{"object": entries}
	}
	plain, _ := ast.JSON(value)
	return plain
}
