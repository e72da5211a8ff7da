package consumertest

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// Each of ten steps fails twice.
func TestBackoffStartsAgainAfterContinue(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 25}, func(b *testbed) {
		b.append("export")
		defer b.start(func(_ context.Context, d *rheo.Delivery) error {
			step, _ := strconv.Atoi(d.Progress)
			if d.Attempt > 1 && d.LastError != "reset: rheo failures before progress: 1" {
				b.t.Errorf("the last error is %q", d.LastError)
			}
			switch {
			case step == 10:
				return nil
			case d.Attempt <= 2*(step+1):
				return errors.New("reset:\nrheo failures before progress: 1")
			}
			return rheo.Continue(strconv.Itoa(step + 1))
		}, nil).stop()
		b.pass(10 * 2 * time.Second)
		b.expectLag(1)
		b.pass(11 * time.Second)
		b.expectLag(0)
		expectEqual(b.t, "dead letters", b.deadLetters(), nil)
	})
}

// Twenty steps fail once each, and then the service is down for half an hour.
func TestLastAttemptOfStepsWaitsLong(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 25}, func(b *testbed) {
		b.append("export")
		back := time.Now().Add(30 * time.Minute)
		defer b.start(func(_ context.Context, d *rheo.Delivery) error {
			step, _ := strconv.Atoi(d.Progress)
			switch {
			case time.Now().After(back):
				return nil
			case step == 20 || d.Attempt == step+1:
				return errHandler
			}
			return rheo.Continue(strconv.Itoa(step + 1))
		}, nil).stop()
		b.pass(62 * time.Minute)
		b.expectLag(0)
		expectEqual(b.t, "dead letters", b.deadLetters(), nil)
	})
}

func TestUnlimitedAttemptsKeepUnknownEvents(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, handler := range []rheo.Handler{
		rheo.HandleTypes(nil),
		rheo.HandleDecoded(func([]byte) (int, error) { return 0, errHandler }, func(context.Context, *rheo.Delivery, int) error { return nil }),
		rheo.Route(rheo.NewType[placed]("placed").Handle(func(context.Context, *rheo.Delivery, placed) error { return nil })),
	} {
		withConfig(t, 1, rheo.GroupConfig{MaxAttempts: -1, Ordering: rheo.OrderingPartition}, func(b *testbed) {
			b.append("payment", "deadline")
			defer b.start(handler, nil).stop()
			b.pass(time.Hour)
			b.expectLag(2)
		})
	}
}

// After nine failures of a new process, an old one gets the event once.
func TestOtherFailuresDoNotRejectUnknownEvent(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 25}, func(b *testbed) {
		b.append("a")
		defer b.start(func(ctx context.Context, d *rheo.Delivery) error {
			switch {
			case d.Attempt < 10:
				return errHandler
			case d.Attempt == 10:
				return rheo.HandleTypes(nil)(ctx, d)
			}
			return nil
		}, nil).stop()
		b.pass(20 * time.Minute)
		b.expectLag(0)
		expectEqual(b.t, "dead letters", b.deadLetters(), nil)
	})
}

// One export is cancelled before anybody watches, one in a step, and one while it waits for a retry. The first cleanup fails once.
func TestCancelledWorkIsCleanedUp(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 25}, func(b *testbed) {
		b.append("early", "stepping", "failing")
		defer b.start(func(_ context.Context, d *rheo.Delivery) error {
			passTime(200 * time.Millisecond)
			if d.ID == "failing" {
				return rheo.RetryAfter(time.Hour, errHandler)
			}
			return rheo.Continue("next")
		}, nil).stop()
		b.pass(1100 * time.Millisecond)
		b.giveUp(1)

		var cleaned []string
		var watching sync.WaitGroup
		ctx, stop := context.WithCancel(b.t.Context())
		watching.Go(func() {
			err := b.direct.WatchDeadLetters(ctx, func(_ context.Context, letter rheo.DeadLetter) error {
				cleaned = append(cleaned, letter.ID)
				if len(cleaned) == 1 {
					return fmt.Errorf("the disk is busy: %w", rheo.ErrNotFound)
				}
				return nil
			})
			if err != nil {
				b.t.Error(err)
			}
		})
		for _, sequence := range []int64{2, 3} {
			b.pass(12 * time.Second)
			b.giveUp(sequence)
		}
		b.pass(6 * time.Second)
		_, err := b.direct.RedriveAll(ctx, rheo.Filter{IDs: []string{"early"}})
		b.must(err)
		b.pass(500 * time.Millisecond)
		b.giveUp(1)
		b.pass(6 * time.Second)
		stop()
		watching.Wait()
		expectEqual(b.t, "cleanups", cleaned, []string{"early", "early", "stepping", "failing", "early"})
	})
}

func TestWatchDeadLettersOfMissingGroup(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		err := b.direct.Stream().Group("missing").WatchDeadLetters(b.t.Context(), func(context.Context, rheo.DeadLetter) error { return nil })
		if !errors.Is(err, rheo.ErrNotFound) {
			b.t.Errorf("got %v, want ErrNotFound", err)
		}
	})
}
