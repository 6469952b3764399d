// Clients in Go, answering the JSON lines `send`, `tail` and `leave` (tests/clients/programs/__init__.py): clients LIBRARY
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"log"
	"os"
	"runtime/debug"
	"strings"
	"sync"

	"github.com/IBM/sarama"
	shopify "github.com/Shopify/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

type object = map[string]any

type request struct {
	ID, Partitions               int
	Op, Member, Topic, Bootstrap string
	Committed, Patient           bool
	Values                       []string
}

// A library reads the first partitions from their beginning, until the context ends.
// It sends values with its default settings, and returns those that were acknowledged.
type library struct {
	module string
	tail   func(context.Context, request) error
	send   func(request) []string
}

var libraries = map[string]library{
	"franz-go": {"github.com/twmb/franz-go", tailWithFranz, sendWithFranz},
	"sarama":   {"github.com/IBM/sarama", tailWithSarama, sendWithSarama},
	// These two fetch with versions below 11.
	"shopify-sarama": {"github.com/Shopify/sarama", tailWithShopify, sendWithShopify},
	"kafka-go":       {"github.com/segmentio/kafka-go", tailWithKafkaGo, nil},
}

var writing sync.Mutex

func main() {
	chosen := libraries[os.Args[1]]
	say(object{"ready": version(chosen.module)})
	members := map[string]context.CancelFunc{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var ask request
		if err := json.Unmarshal(lines.Bytes(), &ask); err != nil {
			log.Fatal(err)
		}
		answer := object{"id": ask.ID, "result": nil}
		switch ask.Op {
		case "send":
			if chosen.send == nil {
				answer["unsupported"] = "its writer asks for no acknowledgment by default"
			} else {
				answer["result"] = chosen.send(ask)
			}
		case "tail":
			ctx, leave := context.WithCancel(context.Background())
			members[ask.Member] = leave
			go func() {
				if err := chosen.tail(ctx, ask); ctx.Err() == nil {
					say(object{"member": ask.Member, "event": "error", "text": err.Error()})
				}
			}()
		case "leave":
			members[ask.Member]()
		default:
			log.Fatalf("no operation %s", ask.Op)
		}
		say(answer)
	}
}

func tailWithFranz(ctx context.Context, ask request) error {
	options := []kgo.Opt{kgo.SeedBrokers(ask.Bootstrap), kgo.ClientID(ask.Member), kgo.ConsumeTopics(ask.Topic)}
	if ask.Committed {
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		return err
	}
	defer client.Close()
	for {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(func(one *kgo.Record) { sayRecord(ask, int(one.Partition), one.Offset, one.Value) })
	}
}

func tailWithSarama(ctx context.Context, ask request) error {
	config := sarama.NewConfig()
	config.ClientID = ask.Member
	config.Consumer.Return.Errors = !ask.Patient // by default they are only logged
	if ask.Committed {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	consumer, err := sarama.NewConsumer([]string{ask.Bootstrap}, config)
	if err != nil {
		return err
	}
	defer consumer.Close()
	return eachPartition(ctx, ask, func(ctx context.Context, index int) error {
		partition, err := consumer.ConsumePartition(ask.Topic, int32(index), sarama.OffsetOldest)
		if err != nil {
			return err
		}
		defer partition.Close()
		for {
			select {
			case one := <-partition.Messages():
				sayRecord(ask, int(one.Partition), one.Offset, one.Value)
			case err := <-partition.Errors():
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	})
}

func tailWithShopify(ctx context.Context, ask request) error {
	config := shopify.NewConfig()
	config.ClientID = ask.Member
	config.Consumer.Return.Errors = !ask.Patient // by default they are only logged
	if ask.Committed {
		config.Consumer.IsolationLevel = shopify.ReadCommitted
	}
	consumer, err := shopify.NewConsumer([]string{ask.Bootstrap}, config)
	if err != nil {
		return err
	}
	defer consumer.Close()
	return eachPartition(ctx, ask, func(ctx context.Context, index int) error {
		partition, err := consumer.ConsumePartition(ask.Topic, int32(index), shopify.OffsetOldest)
		if err != nil {
			return err
		}
		defer partition.Close()
		for {
			select {
			case one := <-partition.Messages():
				sayRecord(ask, int(one.Partition), one.Offset, one.Value)
			case err := <-partition.Errors():
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	})
}

func tailWithKafkaGo(ctx context.Context, ask request) error {
	config := kafka.ReaderConfig{Brokers: []string{ask.Bootstrap}, Topic: ask.Topic, Dialer: &kafka.Dialer{ClientID: ask.Member}}
	if ask.Committed {
		config.IsolationLevel = kafka.ReadCommitted
	}
	return eachPartition(ctx, ask, func(ctx context.Context, index int) error {
		own := config
		own.Partition = index
		reader := kafka.NewReader(own)
		defer reader.Close()
		for {
			one, err := reader.ReadMessage(ctx)
			if err != nil {
				return err
			}
			sayRecord(ask, int(one.Partition), one.Offset, one.Value)
		}
	})
}

func sendWithFranz(ask request) []string {
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(ask.Bootstrap, ",")...))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	return acknowledged(ask, func(value string) error {
		return client.ProduceSync(context.Background(), &kgo.Record{Topic: ask.Topic, Value: []byte(value)}).FirstErr()
	})
}

func sendWithSarama(ask request) []string {
	producer, err := sarama.NewSyncProducer(strings.Split(ask.Bootstrap, ","), nil)
	if err != nil {
		log.Fatal(err)
	}
	defer producer.Close()
	return acknowledged(ask, func(value string) error {
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: ask.Topic, Value: sarama.StringEncoder(value)})
		return err
	})
}

func sendWithShopify(ask request) []string {
	producer, err := shopify.NewSyncProducer(strings.Split(ask.Bootstrap, ","), nil)
	if err != nil {
		log.Fatal(err)
	}
	defer producer.Close()
	return acknowledged(ask, func(value string) error {
		_, _, err := producer.SendMessage(&shopify.ProducerMessage{Topic: ask.Topic, Value: shopify.StringEncoder(value)})
		return err
	})
}

// acknowledged sends the values one after the other, and returns those that had no error.
func acknowledged(ask request, send func(string) error) []string {
	values := []string{}
	for _, value := range ask.Values {
		if send(value) == nil {
			values = append(values, value)
		}
	}
	return values
}

// eachPartition reads the partitions side by side. The first error ends all readers, and is returned.
func eachPartition(ctx context.Context, ask request, read func(context.Context, int) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var readers sync.WaitGroup
	for index := range max(1, ask.Partitions) {
		readers.Go(func() { stop(read(ctx, index)) })
	}
	readers.Wait()
	return context.Cause(ctx)
}

func sayRecord(ask request, partition int, offset int64, value []byte) {
	record := object{"partition": partition, "offset": offset, "timestamp": nil, "key": nil, "value": value, "headers": []any{}}
	say(object{"member": ask.Member, "event": "records", "records": []object{record}})
}

func say(message object) {
	writing.Lock()
	defer writing.Unlock()
	if err := json.NewEncoder(os.Stdout).Encode(message); err != nil {
		log.Fatal(err)
	}
}

func version(module string) string {
	built, _ := debug.ReadBuildInfo()
	for _, dependency := range built.Deps {
		if dependency.Path == module {
			return strings.TrimPrefix(dependency.Version, "v")
		}
	}
	return ""
}
