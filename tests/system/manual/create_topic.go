// Creates a topic with franz-go, and prints the names of all topics. scripts/setup builds it in the module compat/go.
//
//	create-topic ADDRESS TOPIC
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	admin, err := kadm.NewOptClient(kgo.SeedBrokers(os.Args[1]))
	check(err)
	defer admin.Close()
	_, err = admin.CreateTopic(context.Background(), 1, 1, nil, os.Args[2])
	check(err)
	topics, err := admin.ListTopics(context.Background())
	check(err)
	fmt.Println(strings.Join(topics.Names(), "\n"))
}
