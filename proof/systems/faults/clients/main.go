// franz-go, driven by the commands that ../__init__.py lists.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	background    = context.Background()
	producers     = map[string]*kgo.Client{}
	consumer      *kgo.Client
	transactional *kgo.Client
	kinds         = map[string][]kgo.Opt{
		"plain": {kgo.DisableIdempotentWrite()},
		"impatient": {
			kgo.DisableIdempotentWrite(),
			kgo.ProduceRequestTimeout(100 * time.Millisecond),
			kgo.RequestTimeoutOverhead(time.Second),
		},
	}
)

func main() {
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		if text, err := run(strings.Fields(input.Text())); err != nil {
			fmt.Println("= error", err)
		} else {
			fmt.Println("= ok", text)
		}
	}
}

func run(words []string) (string, error) {
	switch words[0] {
	case "produce":
		if producers[words[1]] == nil {
			producers[words[1]] = client(kinds[words[1]]...)
		}
		return "", send(producers[words[1]], words[2], words[3])
	case "join":
		join(words[1], words[2])
		return "", nil
	case "poll":
		return poll()
	case "commit":
		return "", consumer.CommitUncommittedOffsets(background)
	case "begin":
		transactional = client(kgo.TransactionalID(words[1]))
		if err := transactional.BeginTransaction(); err != nil {
			return "", err
		}
		return "", send(transactional, words[1], words[2])
	case "end":
		defer transactional.Close()
		return "", transactional.EndTransaction(background, kgo.TryCommit)
	}
	panic(words[0])
}

func client(options ...kgo.Opt) *kgo.Client {
	common := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.ClientID("shop"),
		kgo.MetadataMinAge(20 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }),
		kgo.UnknownTopicRetries(-1),
	}
	made, err := kgo.NewClient(append(common, options...)...)
	if err != nil {
		panic(err)
	}
	return made
}

func send(producer *kgo.Client, topic, value string) error {
	return producer.ProduceSync(background, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr()
}

func join(protocol, topic string) {
	if consumer != nil {
		consumer.Close()
	}
	options := []kgo.Opt{
		kgo.ConsumerGroup(topic),
		kgo.ConsumeTopics(topic),
		kgo.DisableAutoCommit(),
		kgo.HeartbeatInterval(100 * time.Millisecond),
		kgo.FetchMaxWait(100 * time.Millisecond),
	}
	if protocol == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	consumer = client(options...)
}

// The end of a session is reported as an error, after which the client joins again by itself.
func poll() (string, error) {
	for {
		fetches := consumer.PollRecords(background, 1)
		var session *kgo.ErrGroupSession
		if err := fetches.Err(); err != nil && !errors.As(err, &session) {
			return "", err
		}
		if records := fetches.Records(); len(records) > 0 {
			return string(records[0].Value), nil
		}
	}
}
