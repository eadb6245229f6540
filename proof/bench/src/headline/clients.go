// One round of a load of loads.rs, on franz-go. Any error ends the program.
//
//	clients SERVERS LOAD SECONDS DIVISOR [AUTHORITY]
//
// A step that is repeated runs for SECONDS, and every amount of records is divided by DIVISOR. With the
// certificate of an authority, the clients use TLS. round.rs reads these lines:
//
//	evict TOPIC   the topic's files must leave the page cache; a line of input says that they have
//	begin         the preparation is over; a line of input starts the measurement
//	NUMBER        the result
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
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

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	timeMax   = 10 * time.Minute
	nodes     = 3
	latest    = -1
	oneInSync = "min.insync.replicas=1"
)

var (
	servers    = strings.Split(os.Args[1], ",")
	counted    = time.Duration(must(strconv.Atoi(os.Args[3]))) * time.Second
	divisor    = must(strconv.Atoi(os.Args[4]))
	background = context.Background()
	text       = orders()

	admin   *kgo.Client
	clients []*kgo.Client
	created []topic
)

func run(load string) float64 {
	switch load {
	case "one-by-one":
		return oneByOne(newTopic(1, nodes))
	case "one-by-one-beside-load":
		return beside(smallWrites, oneByOne, newTopic(1, nodes))
	case "transaction":
		return transactions(newTopic(6, nodes))
	case "transaction-beside-load":
		return beside(smallWrites, transactions, newTopic(6, nodes))
	case "commit-beside-load":
		return beside(smallWrites, commits, newTopic(1, nodes))
	case "bulk":
		return bulk(newTopic(12, nodes), 600_000)
	case "bulk-one-partition":
		return bulk(newTopic(1, nodes), 300_000)
	case "bulk-zstd":
		return bulk(newTopic(12, nodes), 400_000, kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	case "broker-compresses":
		return bulk(newTopic(12, nodes, "compression.type=zstd"), 300_000)
	case "beside-broker-gzip":
		return beside(gzippedWrites, oneByOne, newTopic(1, nodes))
	case "cold-read":
		return seconds(coldReplay())
	case "new-replicas":
		return newReplicas()
	case "compaction":
		return compaction()
	case "queue":
		return queue()
	case "fan-out":
		return fanOut()
	case "topics":
		return manyTopics()
	case "beside-cold-search":
		return longestWait(coldSearch())
	case "beside-cold-replay":
		return longestWait(coldReplay())
	}
	log.Fatalf("there is no load %s", load)
	return 0
}

func main() {
	time.AfterFunc(timeMax, func() { log.Fatalf("%s has not ended within %v", os.Args[2], timeMax) })
	admin = kgoClient()
	fmt.Println(run(os.Args[2]))

	for _, client := range clients {
		client.Close()
	}
	deleteTopics()
}

// ---- The loads

func oneByOne(to topic) float64 {
	producer := newClient(kgo.ProducerLinger(0))
	return meanMs(func() { check(producer.ProduceSync(background, to.record(0, 200)).FirstErr()) })
}

// transactions follow each other at once, so each also waits for the markers of the one before it.
func transactions(to topic) float64 {
	producer := newClient(kgo.TransactionalID(to.name), kgo.ProducerLinger(0), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	return medianMs(func() {
		check(producer.BeginTransaction())
		check(producer.ProduceSync(background, to.record(0, 200), to.record(1, 200), to.record(2, 200)).FirstErr())
		check(producer.EndTransaction(background, kgo.TryCommit))
	})
}

func commits(of topic) float64 {
	commit := func() int16 {
		request := kmsg.NewPtrOffsetCommitRequest()
		request.Group = of.name
		partitions := []kmsg.OffsetCommitRequestTopicPartition{kmsg.NewOffsetCommitRequestTopicPartition()}
		request.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: of.name, TopicID: of.id, Partitions: partitions}}
		return must(request.RequestWith(background, admin)).Topics[0].Partitions[0].ErrorCode
	}
	until(func() bool { return isDone(commit()) })
	return meanMs(func() { accepted(commit()) })
}

func bulk(to topic, records int, options ...kgo.Opt) float64 {
	producer := newClient(options...)
	return seconds(func() { to.fill(producer, records/divisor, 1000) })
}

// coldReplay prepares a topic that is only on the disk, and returns the step that reads it.
func coldReplay() func() {
	old, records := newTopic(12, 1, oneInSync), 100_000/divisor
	old.fill(newClient(), records, 10_000)
	old.evict()

	return func() {
		consumer := newClient(kgo.ConsumeTopics(old.name))
		for left := records; left > 0; {
			fetches := consumer.PollFetches(background)
			check(fetches.Err())
			left -= fetches.NumRecords()
		}
	}
}

// coldSearch prepares many partitions that are only on the disk, and returns the step that searches all by time.
func coldSearch() func() {
	const batches = 40
	old := newTopic(int32(300/divisor), 1, oneInSync)
	producer := newClient(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	first := time.Now()
	for number := range batches {
		for partition := range old.partitions {
			record := old.record(number, 20_000)
			record.Partition = partition
			record.Timestamp = first.Add(time.Duration(number) * time.Millisecond)
			producer.Produce(background, record, acknowledged)
		}
		check(producer.Flush(background))
	}
	old.evict()

	return func() {
		for _, found := range must(old.offsetsAt(first.UnixMilli() + batches/2)) {
			accepted(found.ErrorCode)
			if found.Offset != batches/2 {
				log.Fatalf("the search has found offset %d in place of %d", found.Offset, batches/2)
			}
		}
	}
}

func newReplicas() float64 {
	moved := newTopic(1, 1, oneInSync)
	moved.fill(newClient(), 50_000/divisor, 10_000)

	request := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	partitions := []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{1, 2, 3}}}
	request.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: moved.name, Partitions: partitions}}
	return seconds(func() {
		response := must(request.RequestWith(background, admin))
		accepted(response.ErrorCode)
		accepted(response.Topics[0].Partitions[0].ErrorCode)
		until(func() bool { return moved.inSync() == nodes })
	})
}

// compaction waits for a log of five records for each key to shrink to a quarter.
func compaction() float64 {
	keys := 1_000_000 / divisor
	segments := fmt.Sprint("segment.bytes=", (16<<20)/divisor)
	changelog := newTopic(1, 1, oneInSync, segments, "min.cleanable.dirty.ratio=0.01")
	producer := newClient()
	for number := range 5 * keys {
		record := changelog.record(number, 100)
		record.Key = strconv.AppendInt(nil, int64(number%keys), 10)
		producer.Produce(background, record, acknowledged)
	}
	check(producer.Flush(background))

	before := changelog.bytes()
	return seconds(func() {
		set(kmsg.ConfigResourceTypeTopic, changelog.name, "cleanup.policy", "compact")
		until(func() bool { return changelog.bytes() <= before/4 })
	})
}

func queue() float64 {
	jobs, records := newTopic(3, nodes), 300_000/divisor
	set(kmsg.ConfigResourceTypeGroupConfig, jobs.name, "share.auto.offset.reset", "earliest")
	var taken atomic.Int64
	for range 4 {
		go poll(newClient(kgo.ShareGroup(jobs.name), kgo.ConsumeTopics(jobs.name)), func(job *kgo.Record) {
			job.Ack(kgo.AckAccept)
			taken.Add(1)
		})
	}
	// A share group does not tell its members what they are assigned. Two heartbeats bring it.
	time.Sleep(12 * time.Second)

	producer := newClient(kgo.ProducerBatchMaxBytes(16 << 10))
	return seconds(func() {
		jobs.fill(producer, records, 200)
		until(func() bool { return taken.Load() >= int64(records) })
	})
}

func fanOut() float64 {
	news, consumers := newTopic(1, nodes), 300/divisor
	arrivals := make(chan struct{}, consumers)
	for range consumers {
		go poll(newClient(kgo.ConsumeTopics(news.name)), func(*kgo.Record) { arrivals <- struct{}{} })
	}

	producer := newClient(kgo.ProducerLinger(0))
	return medianMs(func() {
		producer.Produce(background, news.record(0, 1000), acknowledged)
		for range consumers {
			<-arrivals
		}
	})
}

// manyTopics does what a test suite does.
func manyTopics() float64 {
	producer := newClient(kgo.ProducerLinger(0))
	return seconds(func() {
		for range 30 / divisor {
			check(producer.ProduceSync(background, create(6, nodes).record(0, 200)).FirstErr())
		}
	})
}

// ---- The loads of other applications

// neighbours are goroutines that work beside a measurement.
type neighbours struct {
	isOver  atomic.Bool
	running sync.WaitGroup
}

// every repeats a step by a timetable, and then waits for the producer's records.
func (n *neighbours) every(first, interval time.Duration, producer *kgo.Client, step func()) {
	n.running.Go(func() {
		for due := time.Now().Add(first); !n.isOver.Load(); due = due.Add(interval) {
			time.Sleep(time.Until(due))
			step()
		}
		check(producer.Flush(background))
	})
}

func (n *neighbours) stop() {
	n.isOver.Store(true)
	n.running.Wait()
}

func beside(start func(*neighbours), measure func(topic) float64, on topic) float64 {
	var others neighbours
	defer others.stop()
	start(&others)
	time.Sleep(3 * time.Second)
	return measure(on)
}

// smallWrites sends 2,400 single records a second with acks=1, spread evenly over time and over the nodes.
func smallWrites(others *neighbours) {
	const producers, interval = 24, 10 * time.Millisecond
	busy := newTopic(nodes, nodes)
	for number := range producers {
		producer := newClient(kgo.ProducerLinger(0), kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.LeaderAck()),
			kgo.RecordPartitioner(kgo.ManualPartitioner()))
		others.every(time.Duration(number)*interval/producers, interval, producer, func() {
			record := busy.record(number, 200)
			record.Partition = int32(number % nodes)
			producer.Produce(background, record, acknowledged)
		})
	}
}

// gzippedWrites sends 15 MB a second, in large batches, to a topic that the brokers compress.
func gzippedWrites(others *neighbours) {
	gzipped := newTopic(6, nodes, "compression.type=gzip")
	producer, sent := newClient(kgo.RecordPartitioner(kgo.StickyPartitioner())), 0
	others.every(0, 60*time.Millisecond, producer, func() {
		for range 900 / divisor {
			sent++
			producer.Produce(background, gzipped.record(sent, 1000), acknowledged)
		}
	})
}

// longestWait returns the milliseconds of the slowest write to any node while the work runs.
func longestWait(work func()) float64 {
	live := newTopic(nodes, nodes)
	var writers neighbours
	var isCounted atomic.Bool
	longest := make([]time.Duration, nodes)
	for partition := range live.partitions {
		producer := newClient(kgo.ProducerLinger(0), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		write := func() {
			record := live.record(0, 200)
			record.Partition = partition
			check(producer.ProduceSync(background, record).FirstErr())
		}
		// The first write connects, and must not count.
		write()
		writers.every(0, 5*time.Millisecond, producer, func() {
			if took := timed(write); isCounted.Load() {
				longest[partition] = max(longest[partition], took)
			}
		})
	}
	time.Sleep(time.Second)

	begin()
	isCounted.Store(true)
	work()
	// Every writer has a turn, however short the work was.
	time.Sleep(50 * time.Millisecond)
	writers.stop()
	return milliseconds(slices.Max(longest))
}

// ---- Timing

func begin() { ask("begin") }

// ask prints a line, and waits for round.rs to confirm it.
func ask(words ...any) {
	fmt.Println(words...)
	must(bufio.NewReader(os.Stdin).ReadString('\n'))
}

func timed(step func()) time.Duration {
	began := time.Now()
	step()
	return time.Since(began)
}

func milliseconds(took time.Duration) float64 { return took.Seconds() * 1000 }

func seconds(work func()) float64 {
	begin()
	return timed(work).Seconds()
}

// repeat returns the times of a step that runs after each pause. Its first run connects, and does not count.
func repeat(step func(), pause func()) (times []time.Duration) {
	step()
	begin()
	for began := time.Now(); time.Since(began) < counted; {
		pause()
		times = append(times, timed(step))
	}
	return times
}

// medianMs repeats a step without a pause.
func medianMs(step func()) float64 {
	times := repeat(step, func() {})
	slices.Sort(times)
	return milliseconds(times[len(times)/2])
}

// meanMs repeats a step about 50 times a second. Random pauses keep it from falling in step with a broker's timer.
func meanMs(step func()) float64 {
	times := repeat(step, func() { time.Sleep(10*time.Millisecond + rand.N(20*time.Millisecond)) })
	var sum time.Duration
	for _, took := range times {
		sum += took
	}
	return milliseconds(sum) / float64(len(times))
}

func until(holds func() bool) {
	for !holds() {
		time.Sleep(10 * time.Millisecond)
	}
}

// ---- Topics

type topic struct {
	name       string
	id         [16]byte
	partitions int32
}

// create returns as soon as the controller has answered. A setting is NAME=VALUE.
func create(partitions int32, replicas int16, settings ...string) topic {
	wanted := kmsg.CreateTopicsRequestTopic{
		Topic:             fmt.Sprint("load-", time.Now().UnixNano()),
		NumPartitions:     partitions,
		ReplicationFactor: replicas,
	}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		wanted.Configs = append(wanted.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{wanted}
	answer := must(request.RequestWith(background, admin)).Topics[0]
	accepted(answer.ErrorCode)

	made := topic{name: wanted.Topic, id: answer.TopicID, partitions: partitions}
	created = append(created, made)
	return made
}

// newTopic returns once all leaders answer.
func newTopic(partitions int32, replicas int16, settings ...string) topic {
	made := create(partitions, replicas, settings...)
	// No request tells when the followers fetch it, and one that was early pauses for a second.
	time.Sleep(1500 * time.Millisecond)
	until(func() bool {
		offsets, err := made.offsetsAt(latest)
		if err != nil {
			log.Printf("waiting for the leaders of %s: %v", made.name, err)
			return false
		}
		isRefused := func(found kmsg.ListOffsetsResponseTopicPartition) bool { return !isDone(found.ErrorCode) }
		return !slices.ContainsFunc(offsets, isRefused)
	})
	return made
}

func deleteTopics() {
	request := kmsg.NewPtrDeleteTopicsRequest()
	for _, old := range created {
		request.Topics = append(request.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &old.name})
	}
	for _, answer := range must(request.RequestWith(background, admin)).Topics {
		accepted(answer.ErrorCode)
	}
}

// orders returns text that compresses about as well as JSON. Values are pieces of it.
func orders() (text []byte) {
	for random := rand.New(rand.NewPCG(1, 1)); len(text) < 16<<20; {
		text = fmt.Appendf(text, `{"order":%d,"customer":"c%d","state":"shipped","cents":%d}`,
			random.Int32(), random.IntN(10_000), random.IntN(100_000))
	}
	return text
}

func (t topic) record(number, bytes int) *kgo.Record {
	from := number * bytes % (len(text) - bytes)
	return &kgo.Record{Topic: t.name, Value: text[from : from+bytes]}
}

func (t topic) fill(producer *kgo.Client, records, bytes int) {
	for number := range records {
		producer.Produce(background, t.record(number, bytes), acknowledged)
	}
	check(producer.Flush(background))
}

func (t topic) evict() { ask("evict", t.name) }

func (t topic) offsetsAt(timestamp int64) (found []kmsg.ListOffsetsResponseTopicPartition, err error) {
	asked := kmsg.ListOffsetsRequestTopic{Topic: t.name}
	for index := range t.partitions {
		partition := kmsg.NewListOffsetsRequestTopicPartition()
		partition.Partition = index
		partition.Timestamp = timestamp
		asked.Partitions = append(asked.Partitions, partition)
	}
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = []kmsg.ListOffsetsRequestTopic{asked}
	response, err := request.RequestWith(background, admin)
	if err != nil {
		return nil, err
	}

	for _, answer := range response.Topics {
		found = append(found, answer.Partitions...)
	}
	if len(found) != int(t.partitions) {
		return nil, fmt.Errorf("ListOffsets has answered for %d of %d partitions", len(found), t.partitions)
	}
	return found, nil
}

// inSync counts the in-sync replicas of the first partition.
func (t topic) inSync() int {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: &t.name}}
	answer := must(request.RequestWith(background, admin)).Topics[0]
	accepted(answer.ErrorCode)
	return len(answer.Partitions[0].ISR)
}

// bytes returns the size of the first partition, which has one replica.
func (t topic) bytes() (sum int64) {
	request := kmsg.NewPtrDescribeLogDirsRequest()
	request.Topics = []kmsg.DescribeLogDirsRequestTopic{{Topic: t.name, Partitions: []int32{0}}}
	for _, dir := range must(request.RequestWith(background, admin)).Dirs {
		for _, described := range dir.Topics {
			for _, partition := range described.Partitions {
				sum += partition.Size
			}
		}
	}
	if sum == 0 {
		log.Fatalf("no broker has told the size of %s", t.name)
	}
	return sum
}

// ---- Clients

func kgoClient(own ...kgo.Opt) *kgo.Client {
	options := []kgo.Opt{
		kgo.SeedBrokers(servers...),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MaxBufferedRecords(100_000),
		kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.FetchMaxWait(500 * time.Millisecond),
	}
	if len(os.Args) > 5 {
		trusted := x509.NewCertPool()
		trusted.AppendCertsFromPEM(must(os.ReadFile(os.Args[5])))
		options = append(options, kgo.DialTLSConfig(&tls.Config{RootCAs: trusted}))
	}
	return must(kgo.NewClient(append(options, own...)...))
}

// newClient returns a client that is closed before the topics are deleted.
func newClient(own ...kgo.Opt) *kgo.Client {
	client := kgoClient(own...)
	clients = append(clients, client)
	return client
}

func poll(consumer *kgo.Client, take func(*kgo.Record)) {
	for {
		fetches := consumer.PollFetches(background)
		if fetches.IsClientClosed() {
			return
		}
		// The client tries again by itself, and a record that never comes ends the load at its time limit.
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		fetches.EachRecord(take)
	}
}

func set(kind kmsg.ConfigResourceType, resource, name, value string) {
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	configs := []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Op: kmsg.IncrementalAlterConfigOpSet, Value: &value}}
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kind, ResourceName: resource, Configs: configs}}
	accepted(must(request.RequestWith(background, admin)).Resources[0].ErrorCode)
}

// isDone is false after an error that passes, and ends the program after any other.
func isDone(code int16) bool {
	if err := kerr.ErrorForCode(code); kerr.IsRetriable(err) {
		return false
	}
	accepted(code)
	return true
}

func accepted(code int16) { check(kerr.ErrorForCode(code)) }

func acknowledged(_ *kgo.Record, err error) { check(err) }

func must[T any](value T, err error) T {
	check(err)
	return value
}

// check panics, since the stack says which request has failed.
func check(err error) {
	if err != nil {
		panic(err)
	}
}
