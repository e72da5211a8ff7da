package rheowatermill

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"sync"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/rheo-go/rheo"
)

// PublisherConfig configures a [Publisher].
type PublisherConfig struct {
	// KeyMetadata is the metadata entry that contains a message's key. Messages with the same key are stored in
	// order in the same partition. Default: "key".
	KeyMetadata string
	// TypeMetadata is the metadata entry that contains the event type. Default: "type".
	TypeMetadata string
	// Topic configures topics that do not exist yet. Default: one partition.
	Topic *rheo.StreamConfig
	// ExistingTopics makes Publish return [rheo.ErrNotFound] for a topic that does not exist. Default: Publish creates
	// it.
	ExistingTopics bool
	// ExactPayload preserves JSON payloads byte for byte, but you can then no longer query their fields. Set it for
	// signed payloads. Default: subscribers receive an equivalent JSON value.
	ExactPayload bool
}

// Publisher appends messages to streams. Create one with [NewPublisher]. It is safe for concurrent use.
type Publisher struct {
	client *rheo.Client
	config PublisherConfig
	topics sync.Map // set of topics known to exist

	mu     sync.RWMutex // read-locked during Publish, so that Close waits for it
	closed bool
}

var _ message.Publisher = (*Publisher)(nil)

// NewPublisher returns a publisher. Closing it does not close the client's store.
func NewPublisher(client *rheo.Client, config *PublisherConfig) *Publisher {
	p := &Publisher{client: client}
	if config != nil {
		p.config = *config
	}
	p.config.KeyMetadata = cmp.Or(p.config.KeyMetadata, "key")
	p.config.TypeMetadata = cmp.Or(p.config.TypeMetadata, "type")
	return p
}

// Publish appends the messages to the topic in order, using the first message's context. The append is atomic
// within each partition. If it fails, you can publish the same messages again without creating duplicates. It
// returns the same errors as [rheo.Stream.Append].
func (p *Publisher) Publish(topic string, messages ...*message.Message) error {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if p.closed {
		return fmt.Errorf("publish to topic %q: %w: the publisher was closed", topic, rheo.ErrClosed)
	}
	if len(messages) == 0 {
		return nil
	}
	events := make([]rheo.Event, len(messages))
	for i, m := range messages {
		events[i] = p.newEvent(topic, m)
	}
	ctx := messages[0].Context()
	if err := p.ensureTopic(ctx, topic); err != nil {
		return err
	}
	_, err := p.client.Stream(topic).Append(ctx, events...)
	return err
}

func (p *Publisher) ensureTopic(ctx context.Context, topic string) error {
	if _, exists := p.topics.Load(topic); exists || p.config.ExistingTopics {
		return nil
	}
	if _, err := p.client.EnsureStream(ctx, topic, p.config.Topic); err != nil {
		return err
	}
	p.topics.Store(topic, struct{}{})
	return nil
}

func (p *Publisher) newEvent(topic string, m *message.Message) rheo.Event {
	e := rheo.Event{
		Key:  m.Metadata.Get(p.config.KeyMetadata),
		Type: m.Metadata.Get(p.config.TypeMetadata),
	}
	var encoding string
	e.Payload, encoding = encodePayload(m.Payload, p.config.ExactPayload)
	e.Metadata = make(map[string]string, len(m.Metadata)+1)
	maps.Copy(e.Metadata, m.Metadata)
	// Reserved entries that the message inherited would be wrong for the new event.
	maps.DeleteFunc(e.Metadata, func(name, _ string) bool { return isReserved(name) })
	if encoding != "" {
		e.Metadata[MetadataEncoding] = encoding
	}
	setID(&e, topic, m)
	if reason, ok := e.Metadata[metadataReason]; ok {
		e.Metadata[metadataReason] = storableReason(reason)
	}
	return e
}

// Close waits for Publish calls in progress. Later calls return [rheo.ErrClosed].
func (p *Publisher) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	return nil
}
