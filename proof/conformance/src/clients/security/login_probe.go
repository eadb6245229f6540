// franz-go, taking the orders that probe.rs describes.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

var (
	options  []kgo.Opt
	producer *kgo.Client
)

func main() {
	for orders := bufio.NewScanner(os.Stdin); orders.Scan(); {
		if err := obey(strings.Fields(orders.Text())); err != nil {
			fmt.Printf("%q\n", err.Error())
		} else {
			fmt.Println("ok")
		}
	}
}

func obey(words []string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	switch words[0] {
	case "open":
		open(words[1], words[2], words[3], words[4])
		return nil
	case "produce":
		// Producing would try a refused login again until its time is up.
		if err := producer.Ping(ctx); err != nil {
			return err
		}
		return producer.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: []byte("hello")}).FirstErr()
	default:
		return consume(ctx)
	}
}

func open(address, mechanism, user, secret string) {
	if producer != nil {
		producer.Close()
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile("ca.pem")))
	login := kgo.SASL()
	switch mechanism {
	case "SSL":
		config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(secret, secret))}
	case "PLAIN":
		login = kgo.SASL(plain.Auth{User: user, Pass: secret}.AsMechanism())
	case "OAUTHBEARER":
		login = kgo.SASL(oauth.Auth{Token: string(must(os.ReadFile(secret)))}.AsMechanism())
	case "SCRAM-SHA-512":
		login = kgo.SASL(scram.Auth{User: user, Pass: secret}.AsSha512Mechanism())
	default:
		login = kgo.SASL(scram.Auth{User: user, Pass: secret, IsToken: mechanism == "TOKEN"}.AsSha256Mechanism())
	}
	options = []kgo.Opt{kgo.SeedBrokers(address), kgo.DialTLSConfig(config), login}
	producer = must(kgo.NewClient(options...))
}

func consume(ctx context.Context) error {
	group := append(options, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit())
	consumer := must(kgo.NewClient(group...))
	defer consumer.Close()
	fetches := consumer.PollRecords(ctx, 1)
	if records := fetches.Records(); len(records) != 1 || string(records[0].Value) != "hello" {
		return fmt.Errorf("read %v: %w", records, fetches.Err())
	}
	return nil
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
