package rheowatermill

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/rheo-go/rheo"
)

// SubscriberConfig configures a [Subscriber]. Group is required.
type SubscriberConfig struct {
	// Group is the name of the group. Subscribers of a group share the messages of a topic, and each group gets all of
	// them. Required.
	Group string
	// GroupConfig configures groups that do not exist yet, for example where they start and whether they are ordered.
	// Optional.
	GroupConfig *rheo.GroupConfig
	// Topic configures topics that do not exist yet. Default: one partition.
	Topic *rheo.StreamConfig
	// ExistingTopics makes Subscribe return [rheo.ErrNotFound] for a topic or a group that does not exist. Default:
	// Subscribe creates them.
	ExistingTopics bool
	// OnNack decides what happens to a nacked message, and its result is treated like a [rheo.Handler]'s. It is not
	// used if [Reject] or [RetryAfter] was called for the message. Without OnNack, the first three nacks redeliver the
	// message immediately, as Watermill users expect. Later ones follow the group's backoff, so that an outage does not
	// fill the dead-letter queue. Optional.
	OnNack func(d *rheo.Delivery) error
	// Prefetch is the maximum number of messages that a subscription buffers to avoid a round trip per message. It
	// buffers only what it expects to deliver within 100ms, leaving the rest to other subscriptions. Default: 128.
	Prefetch int
	// CloseTimeout limits how long Close waits for the store to accept the last acknowledgements. Default: 30s.
	CloseTimeout time.Duration
	// Logger receives errors and warnings. Default: [slog.Default].
	Logger *slog.Logger
}

const maxPrefetch = 5000

// Subscriber passes the messages of topics to your handlers. Create one with [NewSubscriber]. It is safe for
// concurrent use.
type Subscriber struct {
	client *rheo.Client
	config SubscriberConfig

	closing context.Context //nolint:containedctx // ends when the subscriber is closed
	close   context.CancelFunc

	mu            sync.Mutex // guards closed, and orders subscriptions.Add before subscriptions.Wait
	closed        bool
	subscriptions sync.WaitGroup
}

var (
	_ message.Subscriber           = (*Subscriber)(nil)
	_ message.SubscribeInitializer = (*Subscriber)(nil)
)

// NewSubscriber returns a subscriber. Closing it does not close the client's store.
func NewSubscriber(client *rheo.Client, config SubscriberConfig) *Subscriber {
	config.Prefetch = cmp.Or(config.Prefetch, 128)
	config.CloseTimeout = cmp.Or(config.CloseTimeout, 30*time.Second)
	config.Logger = cmp.Or(config.Logger, slog.Default())
	if config.OnNack == nil {
		config.OnNack = retrySoonThenSlowly
	}
	s := &Subscriber{client: client, config: config}
	s.closing, s.close = context.WithCancel(context.Background()) //nolint:forbidigo // it lasts until Close, and belongs to no call
	return s
}

// retrySoonThenSlowly is the default OnNack.
func retrySoonThenSlowly(d *rheo.Delivery) error {
	const atOnce = 3
	if d.Attempt <= atOnce {
		return rheo.RetryAfter(0, errNacked)
	}
	return errNacked
}

func (c *SubscriberConfig) validate() error {
	switch {
	case c.Prefetch < 1 || c.Prefetch > maxPrefetch:
		return fmt.Errorf("%w: SubscriberConfig.Prefetch is %d, must be 1 to %d", rheo.ErrInvalid, c.Prefetch, maxPrefetch)
	case c.CloseTimeout < 0:
		return fmt.Errorf("%w: SubscriberConfig.CloseTimeout is %v, must not be negative", rheo.ErrInvalid, c.CloseTimeout)
	}
	return nil
}

// SubscribeInitialize implements [message.SubscribeInitializer]. It creates the topic and its group if they do not
// exist, so that the group receives everything that is published afterwards.
func (s *Subscriber) SubscribeInitialize(topic string) error {
	_, err := s.ensureGroup(s.closing, topic)
	return err
}

func (s *Subscriber) ensureGroup(ctx context.Context, topic string) (*rheo.Group, error) {
	if err := s.config.validate(); err != nil {
		return nil, err
	}
	if s.config.ExistingTopics {
		group := s.client.Stream(topic).Group(s.config.Group)
		_, err := group.Info(ctx)
		return group, err
	}
	stream, err := s.client.EnsureStream(ctx, topic, s.config.Topic)
	if err != nil {
		return nil, err
	}
	return stream.EnsureGroup(ctx, s.config.Group, s.config.GroupConfig)
}

// Subscribe implements [message.Subscriber]. The channel is closed when ctx is cancelled or the subscriber is
// closed. It is also closed, with a log message, if the topic or group is deleted.
//
// Each message's context is derived from ctx and carries the event; see [Delivery]. It is cancelled when the
// message is acked or nacked, or when another subscriber takes the message over.
func (s *Subscriber) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	if !s.addSubscription() {
		return nil, fmt.Errorf("subscribe to topic %q: %w: the subscriber was closed", topic, rheo.ErrClosed)
	}
	group, err := s.ensureGroup(ctx, topic)
	if err != nil {
		s.subscriptions.Done()
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(s.closing, cancel)
	out := make(chan *message.Message)
	sub := newSubscription(&s.config, group, out)
	go func() {
		defer s.subscriptions.Done()
		defer close(out)
		defer cancel()
		defer stop()
		sub.run(ctx)
	}()
	return out, nil
}

// addSubscription returns false if the subscriber is closed.
func (s *Subscriber) addSubscription() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.subscriptions.Add(1)
	}
	return !s.closed
}

// Close ends all subscriptions, and waits up to CloseTimeout for their channels to close and their acknowledgements
// to be stored. Messages that were neither acked nor nacked are redelivered without using up an attempt.
func (s *Subscriber) Close() error {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.close()
	s.subscriptions.Wait()
	return nil
}
