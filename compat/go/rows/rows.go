// Package rows prints what the methods of a client answer, a row for each, as compat/rows.py reads them.
package rows

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"reflect"
	"regexp"
	"slices"
	"sort"
	"strings"
	"time"
)

const patience = 2 * time.Minute

// Rows are printed in the order in which they were added.
type Rows struct {
	names []string
	calls map[string]func()
}

// Add adds the row of a method. The call prints with Say; what it needs from the brokers it waits for.
func (r *Rows) Add(method string, call func()) {
	if r.calls == nil {
		r.calls = map[string]func(){}
	}
	r.names = append(r.names, method)
	r.calls[method] = call
}

// NotCalled adds the row of a method that is not called, with the reason.
func (r *Rows) NotCalled(method, reason string) {
	r.Add(method, func() { fmt.Println("not called: " + reason) })
}

// Run checks that there is a row for each exported method of the client, and no other, and prints them.
func (r *Rows) Run(client reflect.Type) {
	var methods []string
	for i := range client.NumMethod() {
		methods = append(methods, client.Method(i).Name)
	}
	for _, method := range methods {
		if r.calls[method] == nil {
			fail("the method %s has no row", method)
		}
	}
	for _, name := range r.names {
		if !slices.Contains(methods, name) {
			fail("there is no method %s", name)
		}
	}
	for _, name := range r.names {
		fmt.Println("## " + name)
		begin := time.Now()
		r.calls[name]()
		if took := time.Since(begin); took > 2*time.Second {
			fmt.Fprintln(os.Stderr, took, name)
		}
	}
}

func fail(format string, args ...any) {
	fmt.Fprintf(os.Stderr, format+"\n", args...)
	os.Exit(1)
}

// Say prints what a call was about, and what it answered.
func Say(about string, answer any, err error) {
	text := Show(answer)
	if err != nil {
		text = Show(err)
	}
	fmt.Println(about + ": " + text)
}

// Settle waits until all brokers know what the controller knows.
func Settle() {
	output, err := exec.Command(os.Getenv("PYTHON"), "-m", "harness.propagation").CombinedOutput()
	if err != nil {
		fail("%s", output)
	}
}

// Until asks again until the answer is true.
func Until(what string, ask func() bool) {
	deadline := time.Now().Add(patience)
	for !ask() {
		if time.Now().After(deadline) {
			fmt.Println("it does not come true that", what)
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// What differs from run to run: times, epochs, ports, sizes, ids.
var differing = regexp.MustCompile(`(?i)(epoch|timestamp|port|size|hmac|tokenid|producerid|startoffset|throttle|^version$|total|usable|^issue|^expiry|^max(life)?time)`)

// Show is a value on one line: fields that are not zero, maps in the order of their keys, errors by what
// they say.
func Show(value any) string {
	return show(reflect.ValueOf(value), "")
}

func show(value reflect.Value, field string) string {
	if !value.IsValid() {
		return "nothing"
	}
	if name := value.Type().Name(); name == "TopicID" || name == "Uuid" {
		return "UUID"
	}
	if value.CanInterface() {
		switch it := value.Interface().(type) {
		case error:
			if value.Kind() == reflect.Pointer && value.IsNil() {
				return "nothing"
			}
			if value.CanInt() && value.Int() == 0 {
				return "nothing" // Sarama's error 0 is none
			}
			return "error " + cause(it).Error()
		case time.Time:
			return "TIME"
		case time.Duration:
			return "DURATION"
		case fmt.Stringer:
			if value.Kind() != reflect.Map && value.Kind() != reflect.Slice && !(value.Kind() == reflect.Pointer && value.IsNil()) {
				return it.String()
			}
		}
	}
	switch value.Kind() {
	case reflect.Pointer, reflect.Interface:
		if value.IsNil() {
			return "nothing"
		}
		return show(value.Elem(), field)
	case reflect.Struct:
		return showFields(value)
	case reflect.Map:
		var entries []string
		for _, key := range value.MapKeys() {
			entries = append(entries, show(key, "")+": "+show(value.MapIndex(key), ""))
		}
		sort.Strings(entries)
		return "{" + strings.Join(entries, ", ") + "}"
	case reflect.Slice, reflect.Array:
		if value.Type().Elem().Kind() == reflect.Uint8 {
			return "BYTES"
		}
		var entries []string
		for i := range value.Len() {
			entries = append(entries, show(value.Index(i), ""))
		}
		return "[" + strings.Join(entries, ", ") + "]"
	default:
		return fmt.Sprint(value)
	}
}

func showFields(value reflect.Value) string {
	var fields []string
	for i := range value.NumField() {
		name := value.Type().Field(i).Name
		field := value.Field(i)
		switch {
		case field.IsZero() || !value.Type().Field(i).IsExported() || name == "Configs":
		case differing.MatchString(name):
			fields = append(fields, name+"=N")
		default:
			fields = append(fields, name+"="+show(field, name))
		}
	}
	return "(" + strings.Join(fields, " ") + ")"
}

// cause is the error without the words of those who passed it on.
func cause(err error) error {
	for {
		inner := errors.Unwrap(err)
		if inner == nil {
			return err
		}
		err = inner
	}
}
