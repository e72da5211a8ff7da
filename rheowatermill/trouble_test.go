package rheowatermill_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/components/requeuer"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheowatermill"
)

// inBubble runs a test in which nobody waits for the clock.
func inBubble(t *testing.T, config rheowatermill.SubscriberConfig, test func(ps *pubsub)) {
	t.Helper()
	t.Parallel()
	config.GroupConfig = cmp.Or(config.GroupConfig, &rheo.GroupConfig{Ordering: rheo.OrderingNone})
	synctest.Test(t, func(t *testing.T) { test(newPubSub(t, rheowatermill.PublisherConfig{}, config)) })
}

// publishMany publishes messages of 50 keys.
func (ps *pubsub) publishMany(prefix string, n int) {
	ps.Helper()
	messages := make([]*message.Message, n)
	for i := range messages {
		messages[i] = message.NewMessage(fmt.Sprint(prefix, i), nil)
		messages[i].Metadata.Set("key", fmt.Sprint(i%50))
	}
	ps.publish(messages...)
}

// handle starts a subscription that nacks a message if the handler returns false.
func (ps *pubsub) handle(handler func(m *message.Message) bool) {
	messages, ended := ps.subscribe(), make(chan struct{})
	ps.Cleanup(func() { <-ended })
	go func() {
		defer close(ended)
		for m := range messages {
			if handler(m) {
				m.Ack()
			}
			m.Nack()
		}
	}()
}

func (ps *pubsub) expectAllHandled() {
	ps.Helper()
	if info := ps.closeAndInfo(); info.Unfinished != 0 || info.DeadLetters != 0 {
		ps.Errorf("%d unfinished, %d dead letters", info.Unfinished, info.DeadLetters)
	}
}

func TestOutageMakesNoDeadLetters(t *testing.T) {
	inBubble(t, rheowatermill.SubscriberConfig{}, func(ps *pubsub) {
		ps.publishMany("m", 100)
		back := time.Now().Add(10 * time.Minute)
		ps.handle(func(*message.Message) bool { return time.Now().After(back) })
		time.Sleep(30 * time.Minute)
		ps.expectAllHandled()
	})
}

func TestSubscriptionsShareBacklog(t *testing.T) {
	t.Parallel()
	for _, ordering := range []rheo.Ordering{rheo.OrderingNone, rheo.OrderingKey} {
		for _, wereFast := range []bool{false, true} {
			t.Run(fmt.Sprint(ordering, " fast before ", wereFast), func(t *testing.T) {
				inBubble(t, rheowatermill.SubscriberConfig{GroupConfig: &rheo.GroupConfig{Ordering: ordering}}, func(ps *pubsub) {
					var last sync.Map // of each key, the sequence
					for range 10 {
						ps.handle(func(m *message.Message) bool {
							d := rheowatermill.Delivery(m.Context())
							if before, ok := last.Swap(d.Key, d.Sequence); ok && ordering == rheo.OrderingKey && before.(int64) >= d.Sequence {
								t.Errorf("event %d comes after %d", d.Sequence, before)
							}
							time.Sleep(time.Microsecond)
							if strings.HasPrefix(m.UUID, "slow") {
								time.Sleep(200 * time.Millisecond)
							}
							return true
						})
					}
					if wereFast {
						ps.publishMany("fast", 300)
						time.Sleep(time.Second)
					}
					ps.publishMany("slow", 100)
					time.Sleep(5 * time.Second) // one subscription needs 20
					ps.expectAllHandled()
				})
			})
		}
	}
}

func TestStalledSubscriptionGivesBack(t *testing.T) {
	inBubble(t, rheowatermill.SubscriberConfig{}, func(ps *pubsub) {
		ps.publishMany("m", 100)
		messages := ps.subscribe()
		ps.next(messages).Ack() // so fast that the subscription receives all others
		stalled := ps.next(messages)
		ps.handle(func(*message.Message) bool { return true })
		time.Sleep(5 * time.Second)
		stalled.Ack()
		ps.expectAllHandled()
	})
}

func TestPoisonQueueAndRequeuer(t *testing.T) {
	inBubble(t, rheowatermill.SubscriberConfig{}, func(ps *pubsub) {
		router, routerErr := message.NewRouter(message.RouterConfig{}, watermill.NopLogger{})
		poison, poisonErr := middleware.PoisonQueue(ps.publisher, "poison")
		again, err := requeuer.NewRequeuer(requeuer.Config{
			Subscriber: ps.newSubscriber(rheowatermill.SubscriberConfig{}), SubscribeTopic: "poison", Publisher: ps.publisher,
			GeneratePublishTopic: func(requeuer.GeneratePublishTopicParams) (string, error) { return "topic", nil },
		}, watermill.NopLogger{})
		if err := errors.Join(routerErr, poisonErr, err); err != nil {
			ps.Fatal(err)
		}
		var rounds []string
		router.AddConsumerHandler("billing", "topic", ps.subscriber, func(m *message.Message) error {
			if rounds = append(rounds, m.UUID+m.Metadata.Get(rheowatermill.MetadataUUID)+" "+m.Metadata.Get(requeuer.RetriesKey)); len(rounds) < 4 {
				return errors.New("not text: \xff\x00" + strings.Repeat("ü", 50_000))
			}
			return nil
		}).AddMiddleware(poison)
		ctx, stop := context.WithTimeout(ps.Context(), time.Minute)
		defer stop()
		ps.publish(message.NewMessage("m", nil))
		var running sync.WaitGroup
		running.Go(func() { routerErr = router.Run(ctx) })
		err = again.Run(ctx)
		running.Wait()
		if got := strings.Join(rounds, ", "); got != "m , m 1, m 2, m 3" || err != nil || routerErr != nil {
			ps.Errorf("rounds %q; %v, %v", got, err, routerErr)
		}
		ps.expectAllHandled()
	})
}

// Handlers pass a message around in a circle of topics, and repeat each call of Publish.
func TestPublishAgainTwice(t *testing.T) {
	t.Parallel()
	for _, next := range []string{"topic", "later"} {
		t.Run(next, func(t *testing.T) {
			inBubble(t, rheowatermill.SubscriberConfig{}, func(ps *pubsub) {
				later, err := ps.subscriber.Subscribe(ps.Context(), "later")
				messages := ps.subscribe()
				ps.publish(message.NewMessage("m", nil))
				for range 3 {
					m := ps.next(messages)
					if next == "later" {
						err = errors.Join(err, ps.publisher.Publish(next, m), ps.publisher.Publish(next, m))
						m.Ack()
						m = ps.next(later)
					}
					ps.publish(m)
					ps.publish(m)
					m.Ack()
					if m.UUID != "m" || len(m.Metadata) > 0 || err != nil {
						ps.Errorf("message %s %v: %v", m.UUID, m.Metadata, err)
					}
				}
				ps.next(messages).Ack()
				synctest.Wait()
				ps.expectAllHandled()
			})
		})
	}
}
