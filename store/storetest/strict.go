package storetest

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
)

// Consumers implement StrictOrder by retrying a rejected event, so a store only has to save the setting and enforce its
// ordering. These cases run real consumers on keys a, b, c and d, with three events each. For keys a, b and c, the
// second event fails until a bug is fixed, each in a different way.

func strictCases() []testCase {
	return slices.Concat(
		blockingCases("a handler", (*subject).consumeSingly),
		blockingCases("a batch handler", (*subject).consumeBatches),
		blockingCases("a receiver", (*subject).consumeByReceiver),
		[]testCase{
			{name: "giving up an event unblocks its key", run: giveUpUnblocksKey},
			{name: "StrictOrder stays until a limit on attempts replaces it", run: strictOrderIsKept},
		},
	)
}

func strictTxCases() []testCase {
	return addNeed(transactions, blockingCases("a transaction", (*subject).consumeInTx))
}

func blockingCases(where string, consume func(*subject, *readModel)) (cases []testCase) {
	for _, ordering := range []rheo.Ordering{rheo.OrderingKey, rheo.OrderingPartition} {
		cases = append(cases, testCase{
			name: fmt.Sprintf("with StrictOrder a failure in %s blocks its %s", where, ordering),
			run:  func(s *subject) { failureBlocks(s, ordering, consume) },
		})
	}
	return cases
}

// readModel records the order in which the events of each key take effect.
type readModel struct {
	mu      sync.Mutex
	isFixed bool
	applied map[string]string // the payloads of each key, concatenated
}

// check returns the handler's result for an event.
func (m *readModel) check(ctx context.Context, d *rheo.Delivery) error {
	if m.isFixed || string(d.Payload) != "2" {
		return nil
	}
	switch d.Key {
	case "a":
		return rheo.Reject(errors.New("no such price"))
	case "b":
		return rheo.HandleJSON(func(context.Context, *rheo.Delivery, string) error { return nil })(ctx, d)
	case "c":
		return rheo.HandleTypes(nil)(ctx, d)
	}
	return nil
}

func (m *readModel) apply(d *rheo.Delivery) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.applied[d.Key] += string(d.Payload)
}

// createStrict creates the group "g", and appends a1, b1, c1, d1, a2 and so on to a single partition.
func (s *subject) createStrict(ordering rheo.Ordering) *readModel {
	s.Helper()
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: ordering, StrictOrder: true, MinRetryDelay: time.Hour})
	var events []rheo.Event
	for n := 1; n <= 3; n++ {
		for key := range strings.SplitSeq("abcd", "") {
			events = append(events, rheo.Event{ID: fmt.Sprint(key, n), Key: key, Payload: rheo.JSON(n)})
		}
	}
	s.appendEvents(events...)
	return &readModel{applied: make(map[string]string)}
}

func failureBlocks(s *subject, ordering rheo.Ordering, consume func(*subject, *readModel)) {
	model := s.createStrict(ordering)
	want := "map[a:1 b:1 c:1 d:123]"
	if ordering == rheo.OrderingPartition {
		want = "map[a:1 b:1 c:1 d:1]"
	}
	for range 2 {
		consume(s, model)
		equal(s, "effects during the bug", fmt.Sprint(model.applied), want)
		s.checkDeadLetters("g")
		_, err := s.stream.Group("g").RetryNow(s.Context())
		s.noError(err)
	}
	model.isFixed = true
	consume(s, model)
	equal(s, "effects after the fix", fmt.Sprint(model.applied), "map[a:123 b:123 c:123 d:123]")
	equal(s, "unfinished events", s.groupInfo("g").Unfinished, 0)
}

func (s *subject) drainWith(consumer *rheo.Consumer) {
	s.Helper()
	_, err := consumer.Drain(s.Context())
	s.noError(err)
}

func (s *subject) consumeSingly(model *readModel) {
	s.drainWith(rheo.NewConsumer(s.groupToDrain(), func(ctx context.Context, d *rheo.Delivery) error {
		err := model.check(ctx, d)
		if err == nil {
			model.apply(d)
		}
		return err
	}, nil))
}

// consumeBatches reports success for the events behind a failed one, without applying them. If the store finished such
// an event, it would be missing from the model in the end.
func (s *subject) consumeBatches(model *readModel) {
	isByKey := s.groupInfo("g").Config.Ordering == rheo.OrderingKey
	s.drainWith(rheo.NewBatchConsumer(s.groupToDrain(), func(ctx context.Context, batch []*rheo.Delivery) error {
		results := make(rheo.BatchErrors, len(batch))
		failedKeys := make(map[string]bool)
		for i, d := range batch {
			if failedKeys[d.Key] || !isByKey && len(failedKeys) > 0 {
				continue
			}
			results[i] = model.check(ctx, d)
			if results[i] != nil {
				failedKeys[d.Key] = true
				continue
			}
			model.apply(d)
		}
		return results
	}, nil))
}

// consumeByReceiver applies an event once the store has accepted its acknowledgement. It returns when every key is
// either finished or blocked.
func (s *subject) consumeByReceiver(model *readModel) {
	receiver := rheo.NewReceiver(s.groupToDrain(), nil)
	defer func() { s.noError(receiver.Close()) }()
	isByKey := s.groupInfo("g").Config.Ordering == rheo.OrderingKey
	failedKeys := make(map[string]bool)
	isDue := func(key rune) bool {
		return len(model.applied[string(key)]) < 3 && !failedKeys[string(key)] && (isByKey || len(failedKeys) == 0)
	}
	for strings.ContainsFunc("abcd", isDue) {
		deliveries, err := receiver.Receive(s.Context(), 12)
		s.noError(err)
		for _, d := range deliveries {
			result := model.check(s.Context(), d)
			err := receiver.Settle(s.Context(), result, d)
			switch {
			case errors.Is(err, rheo.ErrStaleLease): // the event was behind one that failed
			case err != nil:
				s.noError(err)
			case result != nil:
				failedKeys[d.Key] = true
			default:
				model.apply(d)
			}
		}
	}
}

// consumeInTx calls AckTx before the handler can fail, so that the rollback has something to undo.
func (s *subject) consumeInTx(model *readModel) {
	// RunCase skips the case when it finds that there are no transactions, which works only on the case's own goroutine.
	s.noError(s.beginTx().Rollback())
	s.drainWith(rheo.NewConsumer(s.groupToDrain(), func(ctx context.Context, d *rheo.Delivery) error {
		tx := s.beginTx()
		err := rheo.AckTx(ctx, tx.Tx, d)
		if err == nil {
			err = model.check(ctx, d)
		}
		if err != nil {
			return errors.Join(err, tx.Rollback())
		}
		if err := tx.Commit(); err != nil {
			return err
		}
		model.apply(d)
		return nil
	}, &rheo.ConsumerOptions{Concurrency: 1}))
}

func giveUpUnblocksKey(s *subject) {
	model := s.createStrict(rheo.OrderingKey)
	s.consumeSingly(model)
	group := s.stream.Group("g")
	pending, err := rheo.Collect(group.Pending(s.Context()))
	s.noError(err)
	_, err = group.GiveUp(s.Context(), pending[0])
	s.noError(err)
	s.consumeSingly(model)
	equal(s, "effects", fmt.Sprint(model.applied), "map[a:13 b:1 c:1 d:123]")
	equal(s, "reason", s.checkDeadLetters("g", 5)[0].Reason, "no such price")
}

func (s *subject) checkStrict(what string, isStrict bool, maxAttempts int) {
	s.Helper()
	config := s.groupInfo("g").Config
	equal(s, "StrictOrder "+what, config.StrictOrder, isStrict)
	equal(s, "MaxAttempts "+what, config.MaxAttempts, maxAttempts)
}

func strictOrderIsKept(s *subject) {
	s.createStream(1)
	strict := rheo.GroupConfig{Ordering: rheo.OrderingKey, StrictOrder: true}
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingKey, MaxAttempts: 7})
	s.createGroup("g", strict)
	s.checkStrict("after turning it on", true, -1)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingKey, MinRetryDelay: time.Minute})
	s.checkStrict("after a call without it", true, -1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 7})
	s.checkStrict("after setting a limit", false, 7)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: -1})
	s.checkStrict("after removing the limit", false, -1)

	for field, c := range map[string]rheo.GroupConfig{
		"GroupConfig.StrictOrder": {StrictOrder: true, Ordering: rheo.OrderingNone},
		"GroupConfig.MaxAttempts": {StrictOrder: true, Ordering: rheo.OrderingKey, MaxAttempts: 7},
	} {
		_, err := s.stream.EnsureGroup(s.Context(), "g", &c)
		s.checkInvalid("a contradiction", err, field)
	}
}

// When an earlier release changes the settings that it knows, it preserves the unknown strict_order field.
func strictOrderYieldsToEarlierRelease(s *subject) {
	s.createStrict(rheo.OrderingKey)
	s.rewriteDocuments(func(document string) string {
		return regexp.MustCompile(`"max_attempts": ?-1`).ReplaceAllString(document, `"max_attempts":9`)
	})
	s.checkStrict("after an earlier release has set a limit", false, 9)
}

func strictOrderFollowsOrdering(s *subject) {
	s.createStrict(rheo.OrderingKey)
	group := s.stream.Group("g")
	s.noError(group.SetOrdering(s.Context(), rheo.OrderingPartition))
	s.checkStrict("with another ordering", true, -1)
	s.noError(group.SetOrdering(s.Context(), rheo.OrderingNone))
	s.checkStrict("without an ordering", false, -1)
	s.noError(group.SetOrdering(s.Context(), rheo.OrderingKey))
	s.checkStrict("with an ordering again", false, -1)
}
