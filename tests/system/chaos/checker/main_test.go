package main

import (
	"math/rand"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// One request of client 0, 1, … about the topic "t", sent and answered at these times.
func one(client int, called, ended int64, op string, count int, out, id string) request {
	return request{client, "t", op, count, out, id, called, ended}
}

func check(t *testing.T, name string, expected porcupine.CheckResult, requests ...request) {
	t.Helper()
	result, _ := porcupine.CheckOperationsVerbose(model(), operations(requests), patience)
	if result != expected {
		t.Errorf("%s: %s", name, result)
	}
}

func TestHistoriesAreJudged(t *testing.T) {
	created := one(0, 1, 2, "create", 1, "ok", "x")
	check(t, "what was created is read", porcupine.Ok, created, one(1, 3, 4, "read", 1, "ok", "x"))
	check(t, "what was created is lost", porcupine.Illegal, created, one(1, 3, 4, "read", 0, "ok", ""))
	check(t, "a read that is stale", porcupine.Illegal, created,
		one(0, 3, 4, "grow", 2, "ok", ""), one(1, 5, 6, "read", 1, "ok", "x"))
	check(t, "a read before it is known", porcupine.Ok, created,
		one(0, 3, 6, "grow", 2, "ok", ""), one(1, 4, 5, "read", 1, "ok", "x"))
	check(t, "a delete is lost", porcupine.Illegal, created,
		one(0, 3, 4, "delete", 0, "ok", ""), one(1, 5, 6, "create", 1, "exists", ""))
	check(t, "it is another one", porcupine.Illegal, created, one(1, 3, 4, "read", 1, "ok", "y"))
	check(t, "read while it is created", porcupine.Ok, one(0, 1, 5, "create", 1, "ok", "x"), one(1, 3, 4, "read", 0, "ok", ""))
	check(t, "created twice", porcupine.Illegal, created, one(1, 3, 4, "create", 1, "ok", "y"))
	check(t, "grown twice to the same", porcupine.Illegal, created,
		one(0, 3, 4, "grow", 2, "ok", ""), one(1, 5, 6, "grow", 2, "ok", ""))
	check(t, "nobody knows, and it was not", porcupine.Ok,
		one(0, 1, 2, "create", 1, "unknown", ""), one(1, 3, 4, "read", 0, "ok", ""), one(1, 5, 6, "delete", 0, "missing", ""))
	check(t, "nobody knows, and it comes true late", porcupine.Ok,
		one(0, 1, 2, "create", 1, "unknown", ""), one(1, 3, 4, "read", 0, "ok", ""), one(1, 5, 6, "read", 1, "ok", "x"))
	check(t, "it comes true and is taken back", porcupine.Illegal,
		one(0, 1, 2, "create", 1, "unknown", ""), one(1, 3, 4, "read", 1, "ok", "x"), one(1, 5, 6, "read", 0, "ok", ""))
}

// Many clients ask about one topic; some get their answer late, some never. What they see is of one single copy.
func overlapping(seed int64, requests, withoutAnswer int) []request {
	dice := rand.New(rand.NewSource(seed))
	now, history := topic{}, []request{}
	for i := 0; i < requests; i++ {
		at := int64(i)*10 + 100
		asked := one(i, at-dice.Int63n(50), at+dice.Int63n(50), []string{"create", "delete", "grow", "read"}[dice.Intn(4)], 1+dice.Intn(4), "", "")
		answer, after := answerOf(now, asked)
		asked.Out = answer
		switch {
		case answer == "ok" && asked.Op == "create":
			asked.ID = string(rune('a' + i%26))
			after.ID = asked.ID
		case asked.Op == "read":
			asked.Count, asked.ID = now.Count, now.ID
		}
		if answer == "ok" {
			now = after
		}
		if asked.Op != "read" && withoutAnswer > 0 && dice.Intn(requests) < 2*withoutAnswer {
			withoutAnswer--
			asked.Out, asked.ID = "unknown", ""
		}
		history = append(history, asked)
	}
	return history
}

// The clients leave a topic after 6, when each of 5 others may have one more under way.
func TestWhatHadNoAnswerIsJudgedInTime(t *testing.T) {
	began := time.Now()
	for seed := int64(0); seed < 10; seed++ {
		history := overlapping(seed, 120, 11)
		check(t, "many without an answer", porcupine.Ok, history...)
		last := history[len(history)-1].Ended
		history = append(history, one(999, last+100, last+200, "read", 9, "ok", "never"))
		check(t, "and a read of what never was", porcupine.Illegal, history...)
	}
	if took := time.Since(began); took > time.Minute {
		t.Errorf("20 topics took %s", took)
	}
}
