package watermilltest_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	adapter "github.com/ThreeDotsLabs/watermill-nats/v2/pkg/nats"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheowatermill"
	"github.com/rheo-go/rheo/store/memstore"
)

func relay(ctx context.Context, orders *rheo.Stream, publisher message.Publisher) error {
	group, err := orders.EnsureGroup(ctx, "relay", &rheo.GroupConfig{Ordering: rheo.OrderingKey, StrictOrder: true})
	if err != nil {
		return err
	}
	options := &rheo.ConsumerOptions{HandlerTimeout: 30 * time.Second}
	return rheo.NewConsumer(group, rheowatermill.Forward(publisher, "orders", nil), options).Run(ctx)
}

// flakyPublisher fails for some messages before the broker has them, and for others afterwards.
type flakyPublisher struct {
	message.Publisher
	tried sync.Map
}

func (p *flakyPublisher) Publish(topic string, messages ...*message.Message) error {
	id := messages[0].UUID
	if _, isRetry := p.tried.LoadOrStore(id, true); isRetry || id != "o-7" && id != "o-8" {
		return p.Publisher.Publish(topic, messages...)
	}
	if id == "o-7" {
		return nats.ErrNoResponders
	}
	return errors.Join(p.Publisher.Publish(topic, messages...), nats.ErrTimeout)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startNATS starts a server with JetStream inside the process. It has no port.
func startNATS(t *testing.T) *nats.Conn {
	t.Helper()
	broker, err := server.NewServer(&server.Options{DontListen: true, JetStream: true, StoreDir: t.TempDir(), NoSigs: true})
	check(t, err)
	broker.Start()
	t.Cleanup(broker.WaitForShutdown)
	t.Cleanup(broker.Shutdown)
	conn, err := nats.Connect("", nats.InProcessServer(broker), nats.Timeout(time.Minute))
	check(t, err)
	t.Cleanup(conn.Close)
	return conn
}

// Each event reaches NATS once, with its ID and its key, and in the order of its key.
func TestForwardToNATS(t *testing.T) {
	t.Parallel()
	const events, keys = 60, 5
	conn := startNATS(t)
	jetStream, err := conn.JetStream(nats.MaxWait(time.Minute))
	check(t, err)
	_, err = jetStream.AddStream(&nats.StreamConfig{Name: "orders"})
	check(t, err)
	config := adapter.PublisherConfig{
		Marshaler: &adapter.NATSMarshaler{}, SubjectCalculator: adapter.DefaultSubjectCalculator, JetStream: adapter.JetStreamConfig{TrackMsgId: true},
	}
	publisher, err := adapter.NewPublisherWithNatsConn(conn, config.GetPublisherPublishConfig(), nil)
	check(t, err)
	client := rheo.New(memstore.New(nil), &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
	orders, err := client.EnsureStream(t.Context(), "orders", &rheo.StreamConfig{Partitions: 2})
	check(t, err)
	for n := range events {
		_, err := orders.Append(t.Context(), rheo.Event{ID: fmt.Sprint("o-", n), Key: fmt.Sprint(n % keys), Type: "placed", Payload: rheo.JSON(n)})
		check(t, err)
	}

	ctx, stop := context.WithTimeout(t.Context(), 3*time.Minute)
	ended := make(chan error, 1)
	go func() { ended <- relay(ctx, orders, &flakyPublisher{Publisher: publisher}) }()
	defer func() { stop(); check(t, <-ended) }()
	subscription, err := jetStream.SubscribeSync("orders")
	check(t, err)
	next := map[string]int{"0": 0, "1": 1, "2": 2, "3": 3, "4": 4}
	for range events {
		m, err := subscription.NextMsgWithContext(ctx)
		check(t, err)
		key := m.Header.Get("key")
		got := fmt.Sprintf("%s %s %s", m.Header.Get(adapter.WatermillUUIDHdr), m.Header.Get("type"), m.Data)
		if want := fmt.Sprintf("o-%d placed %[1]d", next[key]); got != want {
			t.Fatalf("key %q: got %s, want %s", key, got, want)
		}
		next[key] += keys
	}
}
