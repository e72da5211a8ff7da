package rheowatermill

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/rheo-go/rheo"
)

// subscription sends one message at a time to a channel. A second goroutine prefetches events, and a third settles
// acknowledged messages, batching those that arrive during a round trip to the store.
type subscription struct {
	config   *SubscriberConfig
	receiver *rheo.Receiver
	out      chan<- *message.Message
	logger   *slog.Logger
	pace     *pace
	stalled  *time.Ticker // fires when a single message takes longer than surplusTime

	received     chan *rheo.Delivery // closed when the receiver has ended
	acknowledged chan *rheo.Delivery // closed after the last message has been delivered
}

func newSubscription(config *SubscriberConfig, group *rheo.Group, out chan<- *message.Message) *subscription {
	return &subscription{
		config: config, out: out, pace: newPace(config.Prefetch), stalled: time.NewTicker(surplusTime),
		receiver:     rheo.NewReceiver(group, &rheo.ReceiverOptions{MaxInFlight: 2*config.Prefetch + 1}),
		logger:       config.Logger.With("topic", group.Stream().Name(), "group", group.Name()),
		received:     make(chan *rheo.Delivery, config.Prefetch),
		acknowledged: make(chan *rheo.Delivery, config.Prefetch),
	}
}

// run delivers messages until ctx is cancelled or the receiver fails, and returns once everything is settled.
func (s *subscription) run(ctx context.Context) {
	defer func() { _ = s.receiver.Close() }() // releases any unsettled events
	defer s.stalled.Stop()
	var others sync.WaitGroup
	defer others.Wait()
	defer close(s.acknowledged)
	others.Go(func() { s.receive(ctx) })
	others.Go(func() { s.settleAcknowledged(ctx) })
	for d := range s.received {
		if ctx.Err() == nil {
			s.passMessage(ctx, d)
		}
		if s.pace.isSurplus(len(s.received)) {
			s.releasePrefetched(ctx)
		}
		s.pace.drop(1)
	}
}

// releasePrefetched releases the prefetched events so that other subscriptions can take them.
func (s *subscription) releasePrefetched(ctx context.Context) {
	var waiting []*rheo.Delivery
	for range len(s.received) {
		waiting = append(waiting, <-s.received)
	}
	s.settleEvents(ctx, rheo.Release(0), waiting...)
	s.pace.drop(len(waiting))
}

// receive prefetches only as many events as the subscriber will start soon, leaving the rest to other subscribers.
func (s *subscription) receive(ctx context.Context) {
	defer close(s.received)
	for {
		wanted := s.pace.waitForRoom(ctx)
		if wanted == 0 {
			return
		}
		deliveries, err := s.receiver.Receive(ctx, wanted)
		if err != nil {
			if ctx.Err() == nil {
				s.logger.LogAttrs(ctx, slog.LevelError, "subscription ended", slog.Any("error", err))
			}
			return
		}
		s.pace.held.Add(int64(len(deliveries)))
		for _, d := range deliveries {
			s.received <- d
		}
	}
}

// passMessage delivers one message and settles its event according to the subscriber's ack or nack.
func (s *subscription) passMessage(ctx context.Context, d *rheo.Delivery) {
	leased := s.receiver.Context(ctx, d)
	h := &heldEvent{delivery: d}
	msg, err := newMessage(context.WithValue(leased, heldKey{}, h), &d.Event)
	if err != nil {
		s.settleEvents(ctx, rheo.Reject(err), d)
		return
	}
	if leased.Err() != nil { // the lease was lost, or ctx was cancelled
		return
	}
	s.waitForAnswer(leased, msg)
	// Check for an ack or nack even if the context was cancelled, since both can happen at once.
	select {
	case <-msg.Acked():
		s.acknowledged <- d
	case <-msg.Nacked():
		s.settleEvents(ctx, h.nackOutcome(s.config.OnNack), d)
	default:
	}
}

// waitForAnswer sends msg to the subscriber, and blocks until it is acked or nacked or ctx is cancelled.
func (s *subscription) waitForAnswer(ctx context.Context, msg *message.Message) {
	began := time.Now()
	defer func() { s.pace.noteTime(time.Since(began)) }()
	s.stalled.Reset(surplusTime)
	for out := s.out; ; {
		select {
		case out <- msg:
			out = nil
		case <-s.stalled.C:
			s.pace.noteTime(time.Since(began))
			s.releasePrefetched(ctx)
		case <-msg.Acked():
			return
		case <-msg.Nacked():
			return
		case <-ctx.Done():
			return
		}
	}
}

func (s *subscription) settleAcknowledged(ctx context.Context) {
	for d := range s.acknowledged {
		batch := []*rheo.Delivery{d}
		for len(s.acknowledged) > 0 && len(batch) < maxPrefetch {
			batch = append(batch, <-s.acknowledged)
		}
		s.settleEvents(ctx, nil, batch...)
	}
}

// settleEvents settles events even if ctx is cancelled.
func (s *subscription) settleEvents(ctx context.Context, outcome error, deliveries ...*rheo.Delivery) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.config.CloseTimeout)
	defer cancel()
	if err := s.receiver.Settle(ctx, outcome, deliveries...); err != nil && !errors.Is(err, rheo.ErrStaleLease) {
		s.logger.LogAttrs(ctx, slog.LevelWarn, "messages not settled; they will be delivered again", slog.Any("error", err))
	}
}
