package rheowatermill_test

import (
	"slices"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheowatermill"
)

// Two subscriptions share a group with order per key. Each message fails once, and no later one of its key passes it.
func TestKeysStayInOrder(t *testing.T) {
	t.Parallel()
	ps := newPubSub(t, rheowatermill.PublisherConfig{}, rheowatermill.SubscriberConfig{
		GroupConfig: &rheo.GroupConfig{Ordering: rheo.OrderingKey, MinRetryDelay: time.Millisecond},
	})
	ids := []string{"a1", "a2", "b1", "a3", "b2", "b3"}
	for _, id := range ids {
		m := message.NewMessage(id, nil)
		m.Metadata.Set("key", id[:1])
		ps.publish(m)
	}
	first, second := ps.subscribe(), ps.subscribe()
	seen := make(map[string][]string)
	for range 2 * len(ids) {
		var m *message.Message
		select {
		case m = <-first:
		case m = <-second:
		case <-time.After(patience):
			t.Fatalf("no message after %v", seen)
		}
		key := m.UUID[:1]
		if slices.Contains(seen[key], m.UUID) {
			m.Ack()
		} else {
			m.Nack()
		}
		seen[key] = append(seen[key], m.UUID)
	}
	for key, got := range seen {
		if !slices.IsSorted(got) {
			t.Errorf("the messages of %s came as %v", key, got)
		}
	}
}
