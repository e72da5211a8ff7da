package rheowatermill_test

import (
	"errors"
	"maps"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheowatermill"
)

func TestForward(t *testing.T) {
	t.Parallel()
	ps := newPubSub(t, rheowatermill.PublisherConfig{}, rheowatermill.SubscriberConfig{})
	forward := rheowatermill.Forward(ps.publisher, "other", &rheowatermill.ForwardConfig{
		KeyMetadata: "customer", Topic: func(e rheo.Event) string { return e.Stream },
	})
	d := &rheo.Delivery{Event: rheo.Event{
		Stream: "topic", ID: "o-1", Key: "alice", Type: "order.placed", Payload: []byte(`"AP8="`),
		Metadata: map[string]string{"shop": "north", rheowatermill.MetadataEncoding: "base64"},
	}}
	if err := forward(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	m := ps.next(ps.subscribe())
	want := message.Metadata{"shop": "north", "customer": "alice", "type": "order.placed"}
	if m.UUID != "o-1" || string(m.Payload) != "\x00\xff" || !maps.Equal(m.Metadata, want) {
		t.Errorf("message %s %q %v", m.UUID, m.Payload, m.Metadata)
	}
	if err := errors.Join(ps.publisher.Close(), forward(t.Context(), d)); !errors.Is(err, rheo.ErrClosed) {
		t.Errorf("with a closed publisher: %v", err)
	}
}
