// Checker: is what the clients of a chaos run saw what one single copy of the metadata could have answered?
//
//	checker HISTORY.jsonl PICTURE.html
//
// Each line of the history is a request about one topic, when it was sent and answered (nanoseconds), and what
// came back; "unknown" is an answer that never came, or that leaves it open. Topics are independent of each
// other, so each is checked by itself. The judge is porcupine (Wing and Gong's algorithm with Lowe's memory).
// Where the answer is no, the picture shows the shortest stretch that cannot be explained.
//
// A request without an answer may come true at any later time, so the work doubles with each of them on a topic.
// Two things keep it small: the clients leave a topic after a few (tests/system/chaos/history.py), and one that changes nothing is
// considered in one place only, behind the end of the history, because it explains nothing anywhere else.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"log"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

// A topic that takes longer than this has too many requests without an answer.
const patience = 2 * time.Minute

const forever = math.MaxInt64

// A request and its answer. For op "create" and "grow", Count is the number of partitions asked for; for
// "read" that of the answer, 0 if there is no such topic.
type request struct {
	Client int    `json:"client"`
	Topic  string `json:"topic"`
	Op     string `json:"op"`
	Count  int    `json:"count"`
	Out    string `json:"out"`
	ID     string `json:"id"`
	Called int64  `json:"called"`
	Ended  int64  `json:"ended"`
}

// What there is of a topic. An ID that nobody was told yet is "?". Over: every answer has been explained.
type topic struct {
	ID    string
	Count int
	Over  bool
}

// The operation behind all others of a topic.
const end = "end"

// step: may a topic in this state give this answer, and what is it afterwards?
func step(state, input, output interface{}) (bool, interface{}) {
	now, asked, out := state.(topic), input.(request), output.(request)
	unknown := out.Out == "unknown"
	if asked.Op == end {
		return true, topic{now.ID, now.Count, true}
	}
	if unknown && now.Over {
		return true, now
	}
	answer, after := answerOf(now, asked)
	if unknown {
		return answer == "ok" && asked.Op != "read", after
	}
	if asked.Op == "read" {
		if now.ID == "?" && out.ID != "" {
			now.ID = out.ID
		}
		return out.ID == now.ID && out.Count == now.Count, now
	}
	if asked.Op == "create" {
		after.ID = out.ID
	}
	if out.Out != "ok" {
		after = now
	}
	return out.Out == answer, after
}

// answerOf: what a topic in this state answers, and what it is afterwards if it is "ok".
func answerOf(now topic, asked request) (string, topic) {
	exists := now.Count > 0
	switch asked.Op {
	case "create":
		if exists {
			return "exists", now
		}
		return "ok", topic{"?", asked.Count, false}
	case "delete":
		if !exists {
			return "missing", now
		}
		return "ok", topic{}
	case "grow":
		if !exists {
			return "missing", now
		}
		if asked.Count <= now.Count {
			return "invalid", now
		}
		return "ok", topic{now.ID, asked.Count, false}
	case "read":
		return "ok", now
	}
	return "no such request", now
}

func byTopic(history []porcupine.Operation) [][]porcupine.Operation {
	topics := map[string][]porcupine.Operation{}
	for _, operation := range history {
		name := operation.Input.(request).Topic
		topics[name] = append(topics[name], operation)
	}
	parts := [][]porcupine.Operation{}
	for _, part := range topics {
		parts = append(parts, part)
	}
	return parts
}

func describe(input, output interface{}) string {
	asked, out := input.(request), output.(request)
	return fmt.Sprintf("%s %s %d: %s %s %d", asked.Op, asked.Topic, asked.Count, out.Out, out.ID, out.Count)
}

func model() porcupine.Model {
	return porcupine.Model{
		Partition:         byTopic,
		Init:              func() interface{} { return topic{} },
		Step:              step,
		DescribeOperation: describe,
		DescribeState:     func(state interface{}) string { return fmt.Sprintf("%+v", state) },
	}
}

func operations(requests []request) []porcupine.Operation {
	history := []porcupine.Operation{}
	last := map[string]int64{}
	for _, one := range requests {
		ended := one.Ended
		if ended > last[one.Topic] {
			last[one.Topic] = ended
		}
		if one.Out == "unknown" {
			ended = forever // it may come true at any later time, or never
		}
		history = append(history, porcupine.Operation{
			ClientId: one.Client, Input: one, Call: one.Called, Output: one, Return: ended,
		})
	}
	for name, ended := range last {
		one := request{Topic: name, Op: end}
		history = append(history, porcupine.Operation{Input: one, Call: ended + 1, Output: one, Return: forever})
	}
	return history
}

// mostUnknown: the largest number of requests about one topic that had no answer.
func mostUnknown(requests []request) int {
	of, most := map[string]int{}, 0
	for _, one := range requests {
		if one.Out == "unknown" {
			of[one.Topic]++
			if of[one.Topic] > most {
				most = of[one.Topic]
			}
		}
	}
	return most
}

func read(path string) []request {
	file, err := os.Open(path)
	if err != nil {
		log.Fatal(err)
	}
	defer file.Close()
	requests := []request{}
	lines := bufio.NewScanner(file)
	for lines.Scan() {
		var one request
		if err := json.Unmarshal(lines.Bytes(), &one); err != nil {
			log.Fatalf("%s: %v: %s", path, err, lines.Text())
		}
		requests = append(requests, one)
	}
	if err := lines.Err(); err != nil {
		log.Fatal(err)
	}
	return requests
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: checker HISTORY.jsonl PICTURE.html")
	}
	requests := read(os.Args[1])
	history := operations(requests)
	began := time.Now()
	result, info := porcupine.CheckOperationsVerbose(model(), history, patience)
	fmt.Printf("%d requests about %d topics, at most %d of one without an answer: linearizable: %s (judged in %.1f s)\n",
		len(requests), len(byTopic(history)), mostUnknown(requests), result, time.Since(began).Seconds())
	if result != porcupine.Ok {
		if err := porcupine.VisualizePath(model(), info, os.Args[2]); err != nil {
			log.Fatal(err)
		}
		fmt.Println("see", os.Args[2])
		os.Exit(1)
	}
}
