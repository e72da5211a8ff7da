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
	// KeyMetadata names the metadata that gets the key of the event. Default: "key".
	KeyMetadata string
	// TypeMetadata names the metadata that gets the type of the event. Default: "type".
	TypeMetadata string
	// Topic returns the topic for an event, in place of the one that you pass to Forward. Optional.
	Topic func(e rheo.Event) string
}

// Forward returns a handler that passes events to any publisher of Watermill. So Rheo can be the outbox before Kafka or NATS:
//
//	options := &rheo.ConsumerOptions{HandlerTimeout: 30 * time.Second}
//	rheo.NewConsumer(group, rheowatermill.Forward(publisher, "orders", nil), options).Run(ctx)
//
// The UUID of a message is the ID of its event. Its metadata has that of the event, the key and the type. An event is finished when Publish
// has returned nil, so use a publisher that waits for its broker. After an error or a crash, a message can be published twice.
//
// Messages are published in the order that the group keeps: create it with [rheo.OrderingKey] or [rheo.OrderingPartition].
// If the broker is down for longer than the group's attempts last, events become dead letters. The group then goes on with
// later events, so a dead letter that you redrive is published after them, out of order. To prevent that, set
// [rheo.GroupConfig].MaxAttempts to -1.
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
