package consumertest

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
)

// Each test in this file provokes a log line that gives advice, does what it says, and sees the trouble end. The advice of a store or an
// integration is tested in its package.

// takeLines returns the messages from the level Info on, and empties the log.
func (b *testbed) takeLines() (lines []string) {
	b.logs.mu.Lock()
	defer b.logs.mu.Unlock()
	for _, r := range b.logs.records {
		if r.Level >= slog.LevelInfo {
			lines = append(lines, r.Message)
		}
	}
	b.logs.records = nil
	return lines
}

// followAdvice expects the advice in the log so far. Then it calls follow, during which the advice must not come again.
func (b *testbed) followAdvice(advice string, follow func()) {
	b.t.Helper()
	hasAdvice := func(line string) bool { return strings.Contains(line, advice) }
	if lines := b.takeLines(); !slices.ContainsFunc(lines, hasAdvice) {
		b.t.Fatalf("the log lacks %q: %q", advice, lines)
	}
	follow()
	if lines := b.takeLines(); slices.ContainsFunc(lines, hasAdvice) {
		b.t.Errorf("after following %q, the log has %q", advice, lines)
	}
}

// handleForAMinute runs a consumer, and returns the IDs of the events that its handler has finished. The handler may be nil.
func (b *testbed) handleForAMinute(handler rheo.Handler, options *rheo.ConsumerOptions) []string {
	finished := newCalls()
	note := finished.of(nil)
	run := b.start(func(ctx context.Context, d *rheo.Delivery) error {
		if handler != nil {
			if err := handler(ctx, d); err != nil {
				return err
			}
		}
		return note(ctx, d)
	}, options)
	b.pass(time.Minute)
	run.stop()
	var ids []string
	for _, c := range finished.list() {
		ids = append(ids, c.id)
	}
	return sorted(ids)
}

// deployGroup is the start of a program with these settings.
func (b *testbed) deployGroup(config rheo.GroupConfig) {
	b.t.Helper()
	_, err := b.group.Stream().EnsureGroup(b.t.Context(), "group", &config)
	b.must(err)
}

func (b *testbed) deployStream(config rheo.StreamConfig) rheo.StreamConfig {
	b.t.Helper()
	stream, err := b.client.EnsureStream(b.t.Context(), "stream", &config)
	b.must(err)
	info, err := stream.Info(b.t.Context())
	b.must(err)
	return info.Config
}

// appendTypes appends an event of each type, whose ID is its type.
func (b *testbed) appendTypes(types ...string) {
	b.t.Helper()
	for _, name := range types {
		_, err := b.group.Stream().Append(b.t.Context(), rheo.Event{ID: name, Type: name})
		b.must(err)
	}
}

func ofTypes(types ...string) rheo.Filter { return rheo.Filter{Types: types} }

func TestAdviceToRaiseTheRevision(t *testing.T) {
	const advice = "to apply it, raise Revision above the stored one"
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 5, Revision: 1}, func(b *testbed) {
		b.deployGroup(rheo.GroupConfig{MaxAttempts: 9, Revision: 1})
		b.followAdvice(advice, func() { b.deployGroup(rheo.GroupConfig{MaxAttempts: 9, Revision: 2}) })
		if got := b.info().Config.MaxAttempts; got != 9 {
			b.t.Errorf("MaxAttempts is %d, want 9", got)
		}

		b.deployStream(rheo.StreamConfig{MaxEvents: 5, Revision: 1})
		b.deployStream(rheo.StreamConfig{MaxEvents: 9, Revision: 1})
		b.followAdvice(advice, func() {
			if got := b.deployStream(rheo.StreamConfig{MaxEvents: 9, Revision: 2}).MaxEvents; got != 9 {
				b.t.Errorf("MaxEvents is %d, want 9", got)
			}
		})
	})
}

func TestAdviceToReplayWhatAFilterHasSkipped(t *testing.T) {
	withConfig(t, 1, rheo.GroupConfig{Filter: ofTypes("placed", "paid"), Revision: 2}, func(b *testbed) {
		operator := b.newClient(&rheo.Options{IsOperator: true})
		_, err := operator.Stream("stream").EnsureGroup(b.t.Context(), "group", &rheo.GroupConfig{Filter: ofTypes("placed")})
		b.must(err)
		b.deployGroup(rheo.GroupConfig{Filter: ofTypes("placed", "paid"), Revision: 1})
		b.appendTypes("placed", "paid")
		expectEqual(b.t, "handled at first", b.handleForAMinute(nil, nil), []string{"placed"})
		b.followAdvice("raise Revision above the stored one, and replay the events that the group has skipped", func() {
			b.deployGroup(rheo.GroupConfig{Filter: ofTypes("placed", "paid"), Revision: 3})
			_, err := b.group.Replay(b.t.Context(), ofTypes("paid"))
			b.must(err)
			expectEqual(b.t, "handled then", b.handleForAMinute(nil, nil), []string{"paid"})
		})
	})
}

func TestAdviceForAProgramWithoutTheStoredFilter(t *testing.T) {
	everything := rheo.Filter{Where: []rheo.Condition{{Field: "sequence", Op: ">", Value: 0}}}
	for advice, c := range map[string]struct {
		config  rheo.GroupConfig
		handled []string
	}{
		"set the filter sequence > 0 and raise Revision": {rheo.GroupConfig{Filter: everything, Revision: 2}, []string{"paid", "placed"}},
		"put the stored filter into the program":         {rheo.GroupConfig{Filter: ofTypes("placed"), Revision: 1}, []string{"placed"}},
	} {
		withConfig(t, 1, rheo.GroupConfig{Filter: ofTypes("placed"), Revision: 1}, func(b *testbed) {
			b.deployGroup(rheo.GroupConfig{Revision: 1})
			b.followAdvice(advice, func() {
				b.deployGroup(c.config)
				b.appendTypes("placed", "paid")
				expectEqual(b.t, "handled", b.handleForAMinute(nil, nil), c.handled)
			})
		})
	}
}

func TestAdviceToRedrive(t *testing.T) {
	for advice, events := range map[string]int{"a dead letter; when the cause is fixed": 1, "dead letters; when the cause is fixed": 5} {
		withGroup(t, func(b *testbed) {
			b.append(numbered("e", events)...)
			b.handleForAMinute(func(context.Context, *rheo.Delivery) error { return rheo.Reject(errors.New("a bug")) }, nil)
			b.followAdvice(advice+", run rheo redrive", func() {
				_, err := b.group.RedriveAll(b.t.Context(), rheo.Filter{})
				b.must(err)
				expectEqual(b.t, "handled", b.handleForAMinute(nil, nil), numbered("e", events))
				expectEqual(b.t, "dead letters", b.deadLetters(), nil)
			})
		})
	}
}

func TestAdviceToReturnWhenTheContextEnds(t *testing.T) {
	for advice, options := range map[string]*rheo.ConsumerOptions{
		"make it return when its context is canceled":       {HandlerTimeout: 25 * time.Second, StopTimeout: time.Hour},
		"make them return when their contexts are canceled": {StopTimeout: time.Second},
	} {
		withGroup(t, func(b *testbed) {
			const work = 5 * time.Minute
			b.append("e")
			b.handleForAMinute(func(context.Context, *rheo.Delivery) error {
				b.pass(work)
				return errors.New("too late")
			}, options)
			b.pass(work)
			b.followAdvice(advice, func() {
				seen := newCalls()
				b.handleForAMinute(seen.of(func(ctx context.Context, _ *rheo.Delivery) error {
					<-ctx.Done()
					return ctx.Err()
				}), options)
				if len(seen.list()) == 0 || seen.workingNow() > 0 || seen.mostAtOnce() > 1 {
					b.t.Errorf("of %d calls, %d still work, and %d have overlapped", len(seen.list()), seen.workingNow(), seen.mostAtOnce())
				}
			})
		})
	}
}

func TestAdviceToDeleteRowsOfTheInbox(t *testing.T) {
	withGroup(t, func(b *testbed) {
		inbox := &fakeInbox{committed: []string{"e"}}
		handle := func(ctx context.Context, d *rheo.Delivery) error {
			tx := &fakeInboxTx{inbox: inbox}
			err := rheo.AckTx(ctx, tx, d)
			if err == nil {
				tx.commit()
			}
			return err
		}
		b.append("e")
		expectEqual(b.t, "handled at first", b.handleForAMinute(handle, nil), nil)
		b.followAdvice("delete its row from the table rheo_inbox before a replay", func() {
			inbox.committed = nil
			b.replayAll()
			expectEqual(b.t, "handled then", b.handleForAMinute(handle, nil), []string{"e"})
		})
	})
}

func TestAdviceToGiveEachEventAnID(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		appendTwo := func(scheduledID, otherID string) []string {
			later := rheo.ScheduledEvent{Event: rheo.Event{ID: scheduledID, Type: "reminder"}, At: time.Now().Add(time.Second)}
			_, err := b.stream.Schedule(b.t.Context(), later)
			b.must(err)
			b.appendTypes(otherID)
			return b.handleForAMinute(nil, nil)
		}
		expectEqual(b.t, "handled at first", appendTwo("order-1", "order-1"), []string{"order-1"})
		b.followAdvice("give each event an ID of its own", func() {
			expectEqual(b.t, "handled then", appendTwo("order-2/reminder", "order-2"), []string{"order-2", "order-2/reminder"})
		})
	})
}

func TestAdviceToNameAZone(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		b.repeat(nextFunc(func(t time.Time) time.Time { return rheo.Daily(9, 0, t.Location()).Next(t) }))()
		b.followAdvice("name a zone", func() {
			defer b.repeat(rheo.Daily(9, 0, time.FixedZone("Tokyo", 9*60*60)))() // the clock of the test begins at 09:00 there
			b.pass(24 * time.Hour)
			if ids := b.handleForAMinute(nil, nil); !slices.ContainsFunc(ids, func(id string) bool { return strings.Contains(id, "2000-01-02T00:00") }) {
				b.t.Errorf("none of the events %q is from 09:00 in Tokyo", ids)
			}
		})
	})
}

func TestAdviceToListThrottledKeys(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		_, err := b.stream.Append(b.t.Context(), rheo.Event{Key: "ann"}, rheo.Event{Key: "bob"})
		b.must(err)
		b.handleForAMinute(func(context.Context, *rheo.Delivery) error { return rheo.Throttle(time.Hour) }, nil)
		b.followAdvice("rheo group info lists all such keys", func() {
			limits, err := b.group.Limits(b.t.Context(), 10) // what that command prints
			b.must(err)
			var keys []string
			for _, limit := range limits {
				keys = append(keys, limit.Key)
				b.must(b.group.ResumeKey(b.t.Context(), limit.Key))
			}
			expectEqual(b.t, "keys", sorted(keys), []string{"ann", "bob"})
			if handled := b.handleForAMinute(nil, nil); len(handled) != 2 {
				b.t.Errorf("handled: %q", handled)
			}
		})
	})
}

// Events that were missed do not come back, so the advice of this finding is for the next outage.
func TestAdviceToRaiseAbandonedAfter(t *testing.T) {
	withGroup(t, func(b *testbed) {
		stayAway := func(abandonedAfter time.Duration, prefix string) []string {
			b.deployStream(rheo.StreamConfig{MaxEvents: 2, AbandonedAfter: abandonedAfter})
			b.append(numbered(prefix, 5)...)
			b.pass(2 * time.Hour)
			_, err := b.group.Stream().Trim(b.t.Context())
			b.must(err)
			return b.handleForAMinute(nil, nil)
		}
		expectEqual(b.t, "handled at first", stayAway(time.Hour, "a"), []string{"a4", "a5"})
		findings := diagnosis.Diagnose(&diagnosis.State{Group: b.info(), Now: time.Now()}).Findings
		if !slices.ContainsFunc(findings, func(f diagnosis.Finding) bool { return strings.Contains(f.Advice, "raise the stream's AbandonedAfter") }) {
			b.t.Errorf("findings: %+v", findings)
		}
		b.followAdvice("longer than AbandonedAfter", func() {
			expectEqual(b.t, "handled then", stayAway(24*time.Hour, "b"), numbered("b", 5))
		})
		if missed := b.info().Missed; missed != 3 {
			b.t.Errorf("the group has missed %d events, want only the first 3", missed)
		}
	})
}
