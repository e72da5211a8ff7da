package guides

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/rheowatermill"
)

// This file has the code of the pages watermill.md and from-kafka.md.

func TestFromWatermill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := rheotest.New(t, "orders")
		oldSubscriber := gochannel.NewGoChannel(gochannel.Config{Persistent: true}, nil)
		for range 2 {
			must(t, oldSubscriber.Publish("orders", message.NewMessage("m-1", []byte(`{"total": 12}`))))
		}
		router, err := message.NewRouter(message.RouterConfig{}, nil)
		must(t, err)

		publisher := rheowatermill.NewPublisher(client, nil)
		router.AddHandler("move-orders", "orders", oldSubscriber, "orders", publisher, message.PassthroughHandler)

		must(t, errors.Join(router.Run(endAfter(t, time.Second)), oldSubscriber.Close()))
		expect(t, listIDs(t, client.Stream("orders")), "[m-1]")
	})
}

// Record has the fields that every Kafka client offers.
type Record struct {
	Topic      string
	Partition  int32
	Offset     int64
	Key, Value []byte
	Timestamp  time.Time
}

func copyRecords(ctx context.Context, orders *rheo.Stream, records []Record) error {
	events := make([]rheo.Event, len(records))
	for i, r := range records {
		events[i] = rheo.Event{
			ID:        fmt.Sprintf("%s/%d/%d", r.Topic, r.Partition, r.Offset),
			Key:       string(r.Key),
			Timestamp: r.Timestamp,
			Payload:   json.RawMessage(r.Value), // if the value is not JSON: rheo.JSON(r.Value)
		}
	}
	_, err := orders.Append(ctx, events...)
	return err // if it is nil, commit the offsets
}

func ensureTopic(ctx context.Context, client *rheo.Client) (*rheo.Group, error) {
	orders, err := client.EnsureStream(ctx, "orders", &rheo.StreamConfig{
		MaxAge: 7 * 24 * time.Hour, // was retention.ms
	})
	if err != nil {
		return nil, err
	}
	return orders.EnsureGroup(ctx, "billing", &rheo.GroupConfig{
		Start:    rheo.End, // was auto.offset.reset=latest
		Ordering: rheo.OrderingKey,
	})
}

func TestFromKafka(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		billing, err := ensureTopic(t.Context(), rheotest.New(t))
		must(t, err)
		for _, offset := range []int64{7, 8, 7} { // the copy has crashed before its commit
			record := Record{Topic: "orders", Offset: offset, Key: []byte("alice"), Value: []byte("{}")}
			must(t, copyRecords(t.Context(), billing.Stream(), []Record{record}))
		}
		var handled []string
		rheotest.Consume(t, billing, func(_ context.Context, d *rheo.Delivery) error {
			if handled = append(handled, d.ID); len(handled) == 1 {
				return errors.New("card service is down")
			}
			return nil
		})
		expect(t, handled, "[orders/0/7 orders/0/7 orders/0/8]")
	})
}
