// Sends keyed records from many producers at a fixed rate, and reads them in two groups. It begins once each member
// has partitions.
//
// For each line on its input it prints the median and the 99th percentile of the milliseconds that records took
// since the line before. When its input ends, it fails unless every group has read every record.
package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	producers  = 20
	groups     = 2
	members    = 3
	valueBytes = 1000
	linger     = 5 * time.Millisecond
	patience   = time.Minute
)

var (
	began     = time.Now()
	sent      atomic.Uint64
	isStopped atomic.Bool
)

// reader holds what one group has read. A record that comes again after a rebalance counts once.
type reader struct {
	sync.Mutex
	seen  map[uint64]bool
	waits []time.Duration
}

func (group *reader) take(record *kgo.Record) {
	group.Lock()
	defer group.Unlock()
	number, due := binary.BigEndian.Uint64(record.Value), binary.BigEndian.Uint64(record.Value[8:])
	if !group.seen[number] {
		group.seen[number] = true
		group.waits = append(group.waits, time.Since(began)-time.Duration(due))
	}
}

func (group *reader) missing() uint64 {
	group.Lock()
	defer group.Unlock()
	return sent.Load() - uint64(len(group.seen))
}

func open(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(strings.Split(os.Args[1], ",")...))...)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func consume(topic string, name string, group *reader, joined func()) {
	assigned := kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
		if len(partitions[topic]) > 0 {
			joined()
		}
	})
	client := open(kgo.ConsumerGroup(name), kgo.ConsumeTopics(topic), kgo.FetchMaxWait(500*time.Millisecond), assigned)
	for {
		client.PollFetches(context.Background()).EachRecord(group.take)
	}
}

// produce keeps to its timetable, so a slow broker shows in the latency and not in a lower rate.
func produce(topic string, interval time.Duration) {
	client := open(kgo.ProducerLinger(linger), kgo.ProducerBatchCompression(kgo.NoCompression()))
	for due := time.Since(began) + rand.N(interval); !isStopped.Load(); due += interval {
		time.Sleep(due - time.Since(began))
		value := make([]byte, valueBytes)
		binary.BigEndian.PutUint64(value, sent.Add(1))
		binary.BigEndian.PutUint64(value[8:], uint64(due))
		record := &kgo.Record{Topic: topic, Key: []byte(strconv.Itoa(rand.N(1_000_000))), Value: value}
		client.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
			if err != nil {
				log.Fatalf("a record was refused: %v", err)
			}
		})
	}
}

func report(readers []*reader) {
	var waits []time.Duration
	for _, group := range readers {
		group.Lock()
		waits, group.waits = append(waits, group.waits...), nil
		group.Unlock()
	}
	if len(waits) == 0 {
		fmt.Println("NaN NaN")
		return
	}
	slices.Sort(waits)
	fmt.Println(waits[len(waits)/2].Seconds()*1e3, waits[len(waits)*99/100].Seconds()*1e3)
}

func main() {
	topic := os.Args[2]
	perSecond, err := strconv.Atoi(os.Args[3])
	if err != nil {
		log.Fatal(err)
	}
	var readers []*reader
	var joining sync.WaitGroup
	for number := range groups {
		readers = append(readers, &reader{seen: map[uint64]bool{}})
		for range members {
			joining.Add(1)
			go consume(topic, fmt.Sprint(topic, "-", number), readers[number], sync.OnceFunc(joining.Done))
		}
	}
	alarm := time.AfterFunc(patience, func() { log.Fatal("the groups do not form") })
	joining.Wait()
	alarm.Stop()
	var producing sync.WaitGroup
	for range producers {
		producing.Go(func() { produce(topic, producers*time.Second/time.Duration(perSecond)) })
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		report(readers)
	}
	isStopped.Store(true)
	producing.Wait()
	deadline := time.Now().Add(patience)
	for _, group := range readers {
		for group.missing() > 0 {
			if time.Now().After(deadline) {
				log.Fatalf("a group lacks %d of %d records", group.missing(), sent.Load())
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
}
