// first-use SERVER NAME: the client NAME writes a record to the missing topic NAME, reads it in a group, and commits a
// transaction. The caller limits the time.
package main

import (
	"context"
	"os"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	server, name = os.Args[1], os.Args[2]
	ctx          = context.Background()
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	map[string]func(){"franz-go": withFranz, "sarama": withSarama}[name]()
}

func newFranz(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(server), kgo.DefaultProduceTopic(name))...)
	check(err)
	return client
}

func withFranz() {
	check(newFranz(kgo.AllowAutoTopicCreation()).ProduceSync(ctx, kgo.StringRecord("first")).FirstErr())
	member := newFranz(kgo.ConsumeTopics(name), kgo.ConsumerGroup(name))
	for member.PollFetches(ctx).NumRecords() == 0 {
	}
	check(member.CommitUncommittedOffsets(ctx))
	member.Close()
	producer := newFranz(kgo.TransactionalID(name))
	check(producer.BeginTransaction())
	check(producer.ProduceSync(ctx, kgo.StringRecord("second")).FirstErr())
	check(producer.EndTransaction(ctx, kgo.TryCommit))
}

func saramaConfig() *sarama.Config {
	config := sarama.NewConfig()
	config.Version = sarama.V4_3_1_0
	config.Producer.Return.Successes = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	// The defaults end within a second, which a busy machine needs to create a topic.
	config.Metadata.Retry.Max, config.Producer.Retry.Max = 100, 100
	config.Consumer.Group.Rebalance.Retry.Max = 20
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	return config
}

func send(producer sarama.SyncProducer, value string) {
	_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: name, Value: sarama.StringEncoder(value)})
	check(err)
}

func withSarama() {
	producer, err := sarama.NewSyncProducer([]string{server}, saramaConfig())
	check(err)
	send(producer, "first")
	group, err := sarama.NewConsumerGroup([]string{server}, name, saramaConfig())
	check(err)
	reading, stop := context.WithCancel(ctx)
	for reading.Err() == nil {
		check(group.Consume(reading, []string{name}, member{stop}))
	}
	check(group.Close())
	config := saramaConfig()
	config.Producer.Idempotent, config.Net.MaxOpenRequests, config.Producer.Transaction.ID = true, 1, name
	producer, err = sarama.NewSyncProducer([]string{server}, config)
	check(err)
	check(producer.BeginTxn())
	send(producer, "second")
	check(producer.CommitTxn())
}

// member commits its first record, and stops.
type member struct{ stop func() }

func (member) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (member) Cleanup(sarama.ConsumerGroupSession) error { return nil }
func (m member) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	select {
	case message, isOpen := <-claim.Messages():
		if isOpen {
			session.MarkMessage(message, "")
			session.Commit()
			m.stop()
		}
	case <-session.Context().Done():
	}
	return nil
}
