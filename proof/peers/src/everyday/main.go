// The load that mod.rs describes, on franz-go.
package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	groups      = 2
	members     = 3
	transaction = 100 * time.Millisecond
	grace       = time.Second
	patience    = time.Minute
)

var (
	servers, topic, style = os.Args[1], os.Args[2], os.Args[3]
	background            = context.Background()
	began                 = time.Now()
	// Records are numbered from 0.
	sent        atomic.Uint64
	valueBytes  = cmp.Or(map[string]int{"small": 100}[style], 1000)
	compression = map[string]kgo.CompressionCodec{"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()}
	text        = fields()
)

// fields returns text that compresses about as well as JSON. Values are pieces of it.
func fields() (text []byte) {
	for len(text) < 1<<20 {
		text = fmt.Appendf(text, `"field_%d":%d,"state":"accepted",`, rand.N(10), rand.N(100_000))
	}
	return text
}

func now() time.Duration { return time.Since(began) }

func check(what string, err error) {
	if err != nil {
		log.Fatalf("%s: %v", what, err)
	}
}

// group holds what one group has read. A record that comes again after a rebalance counts once.
type group struct {
	sync.Mutex
	seen  []bool
	read  uint64
	waits []time.Duration
}

// A value begins with the record's number and the time when it was due, which is 0 if it is not counted.
func (g *group) take(record *kgo.Record) {
	if record.Key == nil {
		return
	}
	number, due := binary.BigEndian.Uint64(record.Value), time.Duration(binary.BigEndian.Uint64(record.Value[8:]))
	if number >= sent.Load() || len(record.Value) != valueBytes {
		log.Fatal("a group has read a record that was not sent")
	}
	g.Lock()
	defer g.Unlock()
	for uint64(len(g.seen)) <= number {
		g.seen = append(g.seen, false)
	}
	if !g.seen[number] {
		g.seen[number] = true
		g.read++
		if due != 0 {
			g.waits = append(g.waits, now()-due)
		}
	}
}

// drain waits until the group has every record, and returns the waits since the last call.
func (g *group) drain() (waits []time.Duration) {
	for deadline := now() + patience; ; time.Sleep(5 * time.Millisecond) {
		g.Lock()
		missing := sent.Load() - g.read
		if missing == 0 {
			waits, g.waits = g.waits, nil
			g.Unlock()
			return waits
		}
		g.Unlock()
		if now() > deadline {
			log.Fatalf("a group lacks %d of %d acknowledged records", missing, sent.Load())
		}
	}
}

func open(options ...kgo.Opt) *kgo.Client {
	if len(os.Args) > 4 {
		authority, err := os.ReadFile(os.Args[4])
		check("the authority's certificate", err)
		trusted := x509.NewCertPool()
		trusted.AppendCertsFromPEM(authority)
		options = append(options, kgo.DialTLSConfig(&tls.Config{RootCAs: trusted}))
	}
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(strings.Split(servers, ",")...))...)
	check("a client", err)
	return client
}

func consume(name string, g *group, joined func()) {
	options := []kgo.Opt{kgo.ConsumeTopics(topic), kgo.FetchMaxWait(500 * time.Millisecond)}
	if style == "transactions" {
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	if style == "shares" {
		// A share group does not tell its members what they are assigned.
		options = append(options, kgo.ShareGroup(name))
		joined()
	} else {
		assigned := func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			if len(partitions[topic]) > 0 {
				joined()
			}
		}
		options = append(options, kgo.ConsumerGroup(name), kgo.OnPartitionsAssigned(assigned))
	}
	for client := open(options...); ; {
		client.PollFetches(background).EachRecord(g.take)
	}
}

func openProducers() (producers []*kgo.Client) {
	count, linger := 20, 5*time.Millisecond
	if style == "lone" {
		count, linger = 1, 0
	}
	for number := range count {
		options := []kgo.Opt{
			kgo.ProducerLinger(linger),
			kgo.ProducerBatchCompression(cmp.Or(compression[style], kgo.NoCompression())),
			// This bounds the backlog that an overloaded cluster has to work off after a round.
			kgo.MaxBufferedRecords(2000),
		}
		if style == "transactions" {
			options = append(options, kgo.TransactionalID(fmt.Sprint(topic, "-", number)))
		}
		producers = append(producers, open(options...))
	}
	return producers
}

func send(client *kgo.Client, due time.Duration) {
	value := slices.Clone(text[rand.N(len(text)-valueBytes):][:valueBytes])
	binary.BigEndian.PutUint64(value, sent.Add(1)-1)
	binary.BigEndian.PutUint64(value[8:], uint64(due))
	record := &kgo.Record{Topic: topic, Key: strconv.AppendInt(nil, rand.Int64N(1_000_000), 10), Value: value}
	client.Produce(background, record, func(_ *kgo.Record, err error) { check("a record was refused", err) })
}

// produce keeps to its timetable, so a slow broker shows in the latency and not in a lower rate. It returns how
// late the counted records are that it gave up.
func produce(client *kgo.Client, interval, counted, end time.Duration) (unsent []time.Duration) {
	stretch := end
	if style == "transactions" {
		stretch = transaction
	}
	for due := now() + rand.N(interval); due < end; {
		if style == "transactions" {
			check("a transaction does not begin", client.BeginTransaction())
		}
		for until := min(max(due, now())+stretch, end); due < until; due += interval {
			time.Sleep(due - now())
			switch {
			case now() > end+grace:
				unsent = append(unsent, now()-due)
			case due < counted:
				send(client, 0)
			case style == "lone":
				// Go's timers are up to a millisecond late, which is as long as a lone record takes.
				send(client, now())
			default:
				send(client, due)
			}
		}
		check("records are not acknowledged", client.Flush(background))
		if style == "transactions" {
			check("a transaction is not committed", client.EndTransaction(background, kgo.TryCommit))
		}
	}
	return unsent
}

// round returns the sorted waits of the counted records, one for each group.
func round(producers []*kgo.Client, readers []*group, perSecond int, counted, end time.Duration) (waits []time.Duration) {
	interval := time.Duration(len(producers)) * time.Second / time.Duration(perSecond)
	unsent := make(chan []time.Duration)
	for _, client := range producers {
		go func() { unsent <- produce(client, interval, counted, end) }()
	}
	for range producers {
		waits = append(waits, slices.Repeat(<-unsent, groups)...)
	}
	for _, g := range readers {
		waits = append(waits, g.drain()...)
	}
	slices.Sort(waits)
	return waits
}

func main() {
	// The load shares its cores with the brokers, so it spends memory to collect garbage less often.
	debug.SetGCPercent(400)
	var readers []*group
	var joining sync.WaitGroup
	for number := range groups {
		readers = append(readers, &group{})
		for range members {
			joining.Add(1)
			go consume(fmt.Sprint(topic, "-", number), readers[number], sync.OnceFunc(joining.Done))
		}
	}
	producers := openProducers()
	joining.Wait()
	fmt.Println("ready")
	for {
		var perSecond int
		var settle, counted time.Duration
		if _, err := fmt.Scan(&perSecond, &settle, &counted); err != nil {
			return
		}
		from := now() + settle*time.Millisecond
		waits := round(producers, readers, perSecond, from, from+counted*time.Millisecond)
		fmt.Println(waits[len(waits)/2].Seconds()*1e3, waits[len(waits)*99/100].Seconds()*1e3)
	}
}
