// Produces or consumes without pause and prints a line for each record that got through.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const pause = 20 * time.Millisecond

func main() {
	bootstrap, topic, work := os.Args[1], os.Args[2], os.Args[3]
	options := []kgo.Opt{kgo.SeedBrokers(strings.Split(bootstrap, ",")...)}
	if strings.HasPrefix(work, "produce") {
		produce(options, topic, work == "produce-idempotent")
	}
	consume(options, topic)
}

func produce(options []kgo.Opt, topic string, idempotent bool) {
	options = append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if !idempotent {
		options = append(options, kgo.DisableIdempotentWrite())
	}
	client := open(options)
	for {
		record := &kgo.Record{Topic: topic, Partition: 0, Value: []byte("x")}
		client.Produce(context.Background(), record, func(_ *kgo.Record, err error) { report(err) })
		time.Sleep(pause)
	}
}

func consume(options []kgo.Opt, topic string) {
	partitions := map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtEnd()}}
	client := open(append(options, kgo.ConsumePartitions(partitions)))
	for {
		client.PollFetches(context.Background()).EachRecord(func(*kgo.Record) { report(nil) })
	}
}

func open(options []kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(options...)
	if err != nil {
		panic(err)
	}
	return client
}

func report(err error) {
	if err == nil {
		fmt.Println("record")
	}
}
