// franz-go, as ../__init__.py describes it. The test generates the function `tuned` from the manual.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var background = context.Background()

func main() {
	go write(client())
	read(client(
		kgo.ConsumerGroup(os.Args[2]),
		kgo.ConsumeTopics("read"),
		kgo.DisableAutoCommit(),
	))
}

func client(options ...kgo.Opt) *kgo.Client {
	options = append(options, kgo.SeedBrokers(strings.Split(os.Args[1], ",")...))
	if os.Args[3] == "tuned" {
		options = append(options, tuned()...)
	}
	made, err := kgo.NewClient(options...)
	if err != nil {
		panic(err)
	}
	return made
}

func write(producer *kgo.Client) {
	for range time.Tick(100 * time.Millisecond) {
		record := &kgo.Record{Topic: "written", Value: []byte("x")}
		producer.Produce(background, record, func(_ *kgo.Record, err error) { report("write", err) })
	}
}

func read(consumer *kgo.Client) {
	for {
		if consumer.PollFetches(background).NumRecords() > 0 {
			report("read", nil)
			report("commit", consumer.CommitUncommittedOffsets(background))
		}
	}
}

func report(event string, err error) {
	if err == nil {
		fmt.Println(event)
	} else {
		fmt.Println(event+"-failed", err)
	}
}
