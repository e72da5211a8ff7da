package rheowatermill

import (
	"cmp"
	"context"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/rheo-go/rheo"
)

// ForwardConfig configures [Forward].
type ForwardConfig struct {
	// KeyMetadata is the metadata entry that receives the event's key. Default: "key".
	KeyMetadata string
	// TypeMetadata is the metadata entry that receives the event's type. Default: "type".
	TypeMetadata string
	// Topic chooses the topic for each event, overriding the one passed to Forward. Optional.
	Topic func(e rheo.Event) string
}

// Forward returns a handler that relays events to any Watermill publisher, which lets you use Rheo as an outbox for
// Kafka or NATS:
//
//	options := &rheo.ConsumerOptions{HandlerTimeout: 30 * time.Second}
//	rheo.NewConsumer(group, rheowatermill.Forward(publisher, "orders", nil), options).Run(ctx)
//
// Each message has the event's ID as its UUID, and carries the event's metadata, key and type. An event is
// acknowledged when Publish returns nil, so use a publisher that waits for the broker's confirmation. After an
// error or a crash, a message can be published twice.
//
// Messages are published in the order that the group keeps, which by default is that of each key. If the broker
// is down long enough for events to run out of attempts, they become dead letters. The group then continues with
// later events, so those are published before the dead letter. To prevent that, set
// [rheo.GroupConfig].StrictOrder.
func Forward(publisher message.Publisher, topic string, config *ForwardConfig) rheo.Handler {
	var c ForwardConfig
	if config != nil {
		c = *config
	}
	keyName := cmp.Or(c.KeyMetadata, "key")
	typeName := cmp.Or(c.TypeMetadata, "type")
	if c.Topic == nil {
		c.Topic = func(rheo.Event) string { return topic }
	}
	return func(ctx context.Context, d *rheo.Delivery) error {
		msg, err := newMessage(ctx, &d.Event)
		if err != nil {
			return rheo.Reject(err)
		}
		if d.Key != "" {
			msg.Metadata.Set(keyName, d.Key)
		}
		if d.Type != "" {
			msg.Metadata.Set(typeName, d.Type)
		}
		topic := c.Topic(d.Event)
		if err := publisher.Publish(topic, msg); err != nil {
			return fmt.Errorf("publish to topic %q: %w", topic, err)
		}
		return nil
	}
}
