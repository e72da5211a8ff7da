package rheowatermill_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheowatermill"
	"github.com/rheo-go/rheo/store/memstore"
)

// patience bounds every wait for a message.
const patience = 5 * time.Minute

// pubsub is a publisher and a subscriber on a store in memory.
type pubsub struct {
	*testing.T
	client     *rheo.Client
	publisher  *rheowatermill.Publisher
	subscriber *rheowatermill.Subscriber
}

func newPubSub(t *testing.T, p rheowatermill.PublisherConfig, s rheowatermill.SubscriberConfig) *pubsub {
	t.Helper()
	client := rheo.New(memstore.New(nil), &rheo.Options{Logger: slog.New(slog.NewTextHandler(io.Discard, nil))})
	ps := &pubsub{T: t, client: client, publisher: rheowatermill.NewPublisher(client, &p)}
	ps.subscriber = ps.newSubscriber(s)
	return ps
}

// newSubscriber returns another subscriber on the same store.
func (ps *pubsub) newSubscriber(s rheowatermill.SubscriberConfig) *rheowatermill.Subscriber {
	ps.Helper()
	if s.Group == "" {
		s.Group = "group"
	}
	s.Logger = slog.New(slog.NewTextHandler(io.Discard, nil))
	subscriber := rheowatermill.NewSubscriber(ps.client, s)
	ps.Cleanup(func() {
		if err := subscriber.Close(); err != nil {
			ps.Error(err)
		}
	})
	return subscriber
}

func (ps *pubsub) publish(messages ...*message.Message) {
	ps.Helper()
	if err := ps.publisher.Publish("topic", messages...); err != nil {
		ps.Fatal(err)
	}
}

func (ps *pubsub) subscribe() <-chan *message.Message {
	ps.Helper()
	messages, err := ps.subscriber.Subscribe(ps.Context(), "topic")
	if err != nil {
		ps.Fatal(err)
	}
	return messages
}

func (ps *pubsub) next(messages <-chan *message.Message) *message.Message {
	ps.Helper()
	select {
	case m, open := <-messages:
		if !open {
			ps.Fatal("the channel is closed")
		}
		return m
	case <-time.After(patience):
		ps.Fatalf("no message within %v", patience)
		return nil
	}
}

// closeAndInfo closes the subscriber, so that everything is settled, and describes its group.
func (ps *pubsub) closeAndInfo() rheo.GroupInfo {
	ps.Helper()
	if err := ps.subscriber.Close(); err != nil {
		ps.Fatal(err)
	}
	info, err := ps.client.Stream("topic").Group("group").Info(ps.Context())
	if err != nil {
		ps.Fatal(err)
	}
	return info
}

func (ps *pubsub) deadLetters() (reasons []string) {
	ps.Helper()
	for d, err := range ps.client.Stream("topic").Group("group").DeadLetters(ps.Context(), rheo.Filter{}) {
		if err != nil {
			ps.Fatal(err)
		}
		reasons = append(reasons, d.ID+": "+d.Reason)
	}
	return reasons
}

// payloads has for each payload what must come back.
var payloads = map[string]string{
	"":                        "",
	"x":                       "x",
	"null":                    "null",
	`{"a":1}`:                 `{"a":1}`,
	`{"a":`:                   `{"a":`,
	`"already a string"`:      `"already a string"`,
	"\x00\x01\xfe\xff":        "\x00\x01\xfe\xff",
	"zero\x00inside":          "zero\x00inside",
	"smörgås 🥪\n":             "smörgås 🥪\n",
	"1e999":                   "1e999", // JSON, but not a number that every store can keep
	strings.Repeat("[", 1000): strings.Repeat("[", 1000),
	strings.Repeat("[", 100) + strings.Repeat("]", 100): strings.Repeat("[", 100) + strings.Repeat("]", 100),
}

func TestPayloadsComeBack(t *testing.T) {
	t.Parallel()
	for _, exact := range []bool{false, true} {
		t.Run(fmt.Sprint("exact ", exact), func(t *testing.T) {
			t.Parallel()
			ps := newPubSub(t, rheowatermill.PublisherConfig{ExactPayload: exact}, rheowatermill.SubscriberConfig{})
			want := make(map[string]string)
			for sent, back := range payloads {
				m := message.NewMessage(fmt.Sprint("id", len(want)), []byte(sent))
				m.Metadata.Set("colour", "blå")
				want[m.UUID] = back
				ps.publish(m)
			}
			messages := ps.subscribe()
			for range want {
				m := ps.next(messages)
				if string(m.Payload) != want[m.UUID] {
					t.Errorf("payload %q came back as %q", want[m.UUID], m.Payload)
				}
				if len(m.Metadata) != 1 || m.Metadata.Get("colour") != "blå" {
					t.Errorf("metadata %v", m.Metadata)
				}
				m.Ack()
			}
		})
	}
}

// You can query JSON payloads by their fields. Key, type and UUID of the message are those of the event.
func TestMessagesAreEvents(t *testing.T) {
	t.Parallel()
	ps := newPubSub(t, rheowatermill.PublisherConfig{Topic: &rheo.StreamConfig{Partitions: 8}}, rheowatermill.SubscriberConfig{})
	m := message.NewMessage("id", []byte(`{"order":{"total":12}}`))
	m.Metadata.Set("key", "customer-7")
	m.Metadata.Set("type", "order.placed")
	ps.publish(m)
	ps.publish(m) // again, with the same UUID
	topic := ps.client.Stream("topic")
	filter := rheo.Filter{Where: []rheo.Condition{{Field: "payload.order.total", Op: "=", Value: 12}}}
	found, err := rheo.Collect(topic.Query(t.Context(), filter, nil))
	if err != nil || len(found) != 1 {
		t.Fatalf("found %v, %v", found, err)
	}
	partition, err := topic.PartitionOf(t.Context(), "customer-7")
	if err != nil {
		t.Fatal(err)
	}
	e := found[0]
	if e.ID != "id" || e.Key != "customer-7" || e.Type != "order.placed" || e.Partition != partition {
		t.Errorf("event %+v", e)
	}
}

func TestDeliveryOfMessage(t *testing.T) {
	t.Parallel()
	ps := newPubSub(t, rheowatermill.PublisherConfig{}, rheowatermill.SubscriberConfig{})
	ps.publish(message.NewMessage("id", nil))
	messages := ps.subscribe()
	for attempt := 1; attempt <= 2; attempt++ {
		m := ps.next(messages)
		ctx, cancel := context.WithCancel(m.Context())
		d := rheowatermill.Delivery(ctx)
		cancel()
		if d == nil || d.Attempt != attempt || d.Sequence != 1 || d.Lease.ID == "" {
			t.Fatalf("delivery %+v, want attempt %d", d, attempt)
		}
		m.Nack()
	}
	if rheowatermill.Delivery(t.Context()) != nil {
		t.Error("a context without a message has a delivery")
	}
}

// The configuration says what a nack means, unless the handler does.
func TestNacks(t *testing.T) {
	t.Parallel()
	never := errors.New("cannot be done")
	later := func(*rheo.Delivery) error { return rheo.RetryAfter(time.Hour, errors.New("nacked")) }
	reject := func(*rheo.Delivery) error { return rheo.Reject(errors.New("nacked")) }
	for _, c := range []struct {
		name        string
		config      rheowatermill.SubscriberConfig
		nack        func(*message.Message) bool
		retrying    int64
		deadLetters []string
	}{
		{"nack", rheowatermill.SubscriberConfig{OnNack: later}, (*message.Message).Nack, 1, nil},
		{"nack as reject", rheowatermill.SubscriberConfig{OnNack: reject}, (*message.Message).Nack, 0, []string{"id: nacked"}},
		{"attempts used up", rheowatermill.SubscriberConfig{GroupConfig: &rheo.GroupConfig{MaxAttempts: 1}}, (*message.Message).Nack, 0, []string{"id: nacked"}},
		{"reject", rheowatermill.SubscriberConfig{}, func(m *message.Message) bool { return rheowatermill.Reject(m, never) }, 0, []string{"id: cannot be done"}},
		{"reject without a reason", rheowatermill.SubscriberConfig{}, func(m *message.Message) bool { return rheowatermill.Reject(m, nil) }, 0, []string{"id: nacked"}},
		{
			"retry after",
			rheowatermill.SubscriberConfig{OnNack: reject},
			func(m *message.Message) bool { return rheowatermill.RetryAfter(m, time.Hour, never) }, 1, nil,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			ps := newPubSub(t, rheowatermill.PublisherConfig{}, c.config)
			ps.publish(message.NewMessage("id", nil))
			if !c.nack(ps.next(ps.subscribe())) {
				t.Error("the nack was refused")
			}
			info := ps.closeAndInfo()
			if info.Retrying != c.retrying || !slices.Equal(ps.deadLetters(), c.deadLetters) {
				t.Errorf("%d retrying, dead letters %q; want %d, %q", info.Retrying, ps.deadLetters(), c.retrying, c.deadLetters)
			}
		})
	}
}

func TestRejectForeignMessage(t *testing.T) {
	t.Parallel()
	foreign := message.NewMessage("id", nil)
	if rheowatermill.Reject(foreign, nil) {
		t.Error("it was rejected")
	}
	select {
	case <-foreign.Nacked():
	default:
		t.Error("it was not nacked")
	}
	acked := message.NewMessage("id", nil)
	acked.Ack()
	if rheowatermill.RetryAfter(acked, 0, nil) {
		t.Error("it was acked before")
	}
}

// An event whose payload does not fit its encoding becomes a dead letter, and later events are delivered.
func TestBrokenEncoding(t *testing.T) {
	t.Parallel()
	ps := newPubSub(t, rheowatermill.PublisherConfig{}, rheowatermill.SubscriberConfig{})
	ps.publish()
	if err := ps.subscriber.SubscribeInitialize("topic"); err != nil {
		t.Fatal(err)
	}
	broken := func(id, encoding, payload string) rheo.Event {
		return rheo.Event{ID: id, Payload: []byte(payload), Metadata: map[string]string{rheowatermill.MetadataEncoding: encoding}}
	}
	_, err := ps.client.Stream("topic").Append(t.Context(),
		broken("a", "text", "1"), broken("b", "base64", `"%"`), broken("c", "rot13", `"uryyb"`), rheo.Event{ID: "d"})
	if err != nil {
		t.Fatal(err)
	}
	m := ps.next(ps.subscribe())
	if m.UUID != "d" {
		t.Errorf("got %s", m.UUID)
	}
	m.Ack()
	info := ps.closeAndInfo()
	if dead := ps.deadLetters(); len(dead) != 3 || info.Unfinished != 0 {
		t.Errorf("%d unfinished, dead letters %q", info.Unfinished, dead)
	}
}

// If a subscriber closes, another one of the group gets its messages, and no attempt is lost.
func TestMessagesOfClosedSubscriber(t *testing.T) {
	t.Parallel()
	ps := newPubSub(t, rheowatermill.PublisherConfig{}, rheowatermill.SubscriberConfig{})
	ps.publish(message.NewMessage("a", nil), message.NewMessage("b", nil))
	other := ps.newSubscriber(rheowatermill.SubscriberConfig{})
	first := ps.next(ps.subscribe())
	messages, err := other.Subscribe(t.Context(), "topic")
	if err != nil {
		t.Fatal(err)
	}
	if err := ps.subscriber.Close(); err != nil { // gives both back
		t.Fatal(err)
	}
	if first.Context().Err() == nil {
		t.Error("the message's context goes on after its subscriber has closed")
	}
	for range 2 {
		m := ps.next(messages)
		if a := rheowatermill.Delivery(m.Context()).Attempt; a != 1 {
			t.Errorf("attempt %d of %s: closing counted one", a, m.UUID)
		}
		m.Ack()
	}
}

func TestAfterClose(t *testing.T) {
	t.Parallel()
	ps := newPubSub(t, rheowatermill.PublisherConfig{}, rheowatermill.SubscriberConfig{})
	messages := ps.subscribe()
	for range 2 {
		if err := errors.Join(ps.publisher.Close(), ps.subscriber.Close()); err != nil {
			t.Fatal(err)
		}
	}
	if _, open := <-messages; open {
		t.Error("a message after Close")
	}
	if err := ps.publisher.Publish("topic", message.NewMessage("a", nil)); !errors.Is(err, rheo.ErrClosed) {
		t.Errorf("Publish: %v", err)
	}
	if _, err := ps.subscriber.Subscribe(t.Context(), "topic"); !errors.Is(err, rheo.ErrClosed) {
		t.Errorf("Subscribe: %v", err)
	}
}

func TestBadInput(t *testing.T) {
	t.Parallel()
	ps := newPubSub(t, rheowatermill.PublisherConfig{ExistingTopics: true}, rheowatermill.SubscriberConfig{ExistingTopics: true})
	if err := ps.publisher.Publish("topic", message.NewMessage("a", nil)); !errors.Is(err, rheo.ErrNotFound) {
		t.Errorf("Publish: %v", err)
	}
	if _, err := ps.subscriber.Subscribe(t.Context(), "topic"); !errors.Is(err, rheo.ErrNotFound) {
		t.Errorf("Subscribe: %v", err)
	}
	if _, err := ps.client.EnsureStream(t.Context(), "topic", nil); err != nil {
		t.Fatal(err)
	}
	if err := ps.subscriber.SubscribeInitialize("topic"); !errors.Is(err, rheo.ErrNotFound) {
		t.Errorf("SubscribeInitialize: %v", err)
	}
	bad := message.NewMessage("a", nil)
	bad.Metadata.Set("nul", "\x00")
	if err := ps.publisher.Publish("topic", message.NewMessage("b", nil), bad); !errors.Is(err, rheo.ErrInvalid) {
		t.Errorf("Publish: %v", err)
	}
	info, err := ps.client.Stream("topic").Info(t.Context())
	if err != nil || info.Events != 0 {
		t.Errorf("%d events, %v", info.Events, err)
	}
	for _, c := range []rheowatermill.SubscriberConfig{
		{},
		{Group: "g", Prefetch: -1},
		{Group: "g", Prefetch: 100_000},
		{Group: "g", CloseTimeout: -1},
	} {
		if _, err := rheowatermill.NewSubscriber(ps.client, c).Subscribe(t.Context(), "topic"); !errors.Is(err, rheo.ErrInvalid) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
