package chaostest_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

// In this campaign, each handler writes an effect in a transaction, while its process may be killed or frozen at any moment. A third of
// the events fail until all others have their effect, so many wait in rows all the time. In the end, each event must have exactly one
// effect in each group. The group with OrderingKey has StrictOrder and rejects a tenth of its events three times, and the effects
// of a key must be in order all the same. On the SQL stores, each transaction also publishes a receipt, and a server crashes
// halfway through.

const putOffType = "put off" // the type of the events that wait

// effectLease is short, so that leases are lost often. But it must outlast the queue in which the calls of all processes cross the network.
func (a *assignment) effectLease() time.Duration {
	return time.Second + 20*time.Duration(a.Processes)*a.Delay
}

// effectGroups has the ordering of each group.
var effectGroups = map[string]rheo.Ordering{billing: rheo.OrderingKey, search: rheo.OrderingNone}

const receipts = "receipts" // the name of a stream

func playEffects(t *testing.T, name string) {
	t.Helper()
	ctx := t.Context()
	events := scale(300, max(*eventsFlag/5, 600)) // each has commits of its own; with fewer, not enough would wait
	c := newCampaign(t, newCrashingSite(t, name), events, 10*time.Minute+time.Duration(events)*(50*time.Millisecond+30**delayFlag))
	c.HasEffects = true
	c.withClient(t, func(client *rheo.Client) { c.prepareEffects(t, client) })
	db := mustConnect(t, c.address())
	noError(t, db.createEffects(ctx))
	steps := c.spreadSteps(4+events/500, 3*c.effectLease(), pauseStep, killStep, pauseStep, deployStep)
	noError(t, c.runProcesses(ctx, steps, func() int {
		pause(ctx, 30*time.Millisecond)    // counting is expensive
		effects, _ := db.countEffects(ctx) // 0 while the database is down or locked
		done := int(effects) / len(effectGroups)
		if done >= events*2/3 {
			_ = os.Remove(outageFile(c.Dir)) // it is gone after the first time
		}
		return done
	}))
	db = mustConnect(t, c.address()) // a crash has broken the old connections
	effects, err := db.readEffects(ctx)
	noError(t, err)
	if err := checkEffects(effects, events); err != nil {
		t.Error(shorten(err))
	}
	if db.hasTransactions() {
		info, err := rheo.New(db.store, nil).Stream(receipts).Info(ctx)
		if err != nil || info.Events != int64(len(effects)) {
			t.Errorf("%d effects have %d receipts: %v", len(effects), info.Events, err)
		}
	}
	t.Logf("%d processes, %d events, %d effects", len(findJournals(c.Dir)), events, len(effects))
}

// eventWithEffect returns an event of the campaign. Those that wait have keys of their own, so they hold up no others.
func eventWithEffect(number int) rheo.Event {
	if number%3 == 0 {
		return rheo.Event{ID: strconv.Itoa(number), Key: fmt.Sprint("waiting-", number%1500), Type: putOffType}
	}
	return rheo.Event{ID: strconv.Itoa(number), Key: fmt.Sprint("customer-", number/10%50), Type: healthy}
}

// prepareEffects creates the groups and the events, and begins the outage that makes events wait.
func (c *campaign) prepareEffects(t *testing.T, client *rheo.Client) {
	t.Helper()
	ctx := t.Context()
	noError(t, errorOf(client.EnsureStream(ctx, receipts, &rheo.StreamConfig{Partitions: 4})))
	stream, err := client.EnsureStream(ctx, streamName, &rheo.StreamConfig{Partitions: min(c.Events/300, 4)})
	noError(t, err)
	for name, ordering := range effectGroups {
		config := rheo.GroupConfig{Ordering: ordering, MaxAttempts: -1, MinRetryDelay: 10 * time.Millisecond, MaxRetryDelay: time.Second}
		config.StrictOrder = ordering == rheo.OrderingKey
		noError(t, errorOf(stream.EnsureGroup(ctx, name, &config)))
	}
	events := make([]rheo.Event, c.Events)
	for number := range events {
		events[number] = eventWithEffect(number)
	}
	for batch := range slices.Chunk(events, 1000) {
		noError(t, errorOf(stream.Append(ctx, batch...)))
	}
	noError(t, os.WriteFile(outageFile(c.Dir), nil, 0o600))
}

// runWithEffects is a process of the campaign. It runs until ctx ends or all events are finished.
func (a *assignment) runWithEffects(ctx context.Context, db *connection) (isFinished bool, err error) {
	client := rheo.New(db.store, &rheo.Options{Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))})
	p := &process{assignment: *a, stream: client.Stream(streamName)}
	handler := db.handleInTx(func(ctx context.Context, tx transaction, d *rheo.Delivery) error {
		row, err := a.decideEffect(d)
		if err == nil {
			err = tx.write(ctx, row)
		}
		if err == nil && db.hasTransactions() {
			err = client.Stream(receipts).AppendTx(ctx, tx.joined, rheo.Event{})
		}
		return err
	})

	ctx, stop := context.WithCancel(ctx)
	ended := make(chan error, len(effectGroups))
	for name := range effectGroups {
		options := rheo.ConsumerOptions{LeaseDuration: a.effectLease(), Concurrency: 3, StopTimeout: time.Second, IgnoreOutages: true}
		go func() {
			ended <- rheo.NewConsumer(p.stream.Group(name), handler, &options).Run(ctx)
			stop()
		}()
	}
	isFinished = p.waitForEnd(ctx)
	stop()
	for range effectGroups {
		err = errors.Join(err, <-ended)
	}
	return isFinished, err
}

// decideEffect returns the effect of a delivery, or the error of its handler. Any event fails now and then. So the event of a frozen process
// may wait in a row when its transaction commits.
func (a *assignment) decideEffect(d *rheo.Delivery) (effect, error) {
	if d.Type == putOffType && exists(outageFile(a.Dir)) {
		// The delay grows with each attempt, so that the retries alone cannot keep a slow store busy.
		delay := a.effectLease() + time.Duration(a.Events)*(time.Millisecond+2*a.Delay)
		return effect{}, rheo.RetryAfter(time.Duration(d.Attempt)*delay, errors.New("the tax service is down"))
	}
	if rand.N(20) == 0 {
		return effect{}, rheo.RetryAfter(rand.N(500*time.Millisecond), errors.New("bad luck"))
	}
	number, err := strconv.Atoi(d.ID)
	if d.Group == billing && number%10 == 4 && d.Attempt <= 3 { // later events of its customer follow it directly
		return effect{}, rheo.Reject(errors.New("no such price"))
	}
	return effect{Group: d.Group, Event: number, At: time.Now().UnixMicro()}, err
}

// checkEffects returns what is wrong with the effects.
func checkEffects(effects []effect, events int) error {
	slices.SortFunc(effects, func(a, b effect) int { return cmp.Compare(a.At, b.At) })
	var faults []error
	for group, ordering := range effectGroups {
		counts := make([]int, events)
		last := make(map[string]int) // the latest event, by key
		for _, e := range effects {
			if e.Group != group {
				continue
			}
			counts[e.Event]++
			key := eventWithEffect(e.Event).Key
			if ordering == rheo.OrderingKey && e.Event < last[key] {
				faults = append(faults, fmt.Errorf("%s: event %d of %s has its effect after event %d", group, e.Event, key, last[key]))
			}
			last[key] = e.Event
		}
		for number, n := range counts {
			if n != 1 {
				faults = append(faults, fmt.Errorf("%s: event %d has %d effects", group, number, n))
			}
		}
	}
	return errors.Join(faults...)
}

func TestCheckEffectsFindsFaults(t *testing.T) {
	t.Parallel()
	right := []effect{{billing, 0, 1}, {billing, 1, 2}, {billing, 2, 3}, {search, 2, 1}, {search, 1, 2}, {search, 0, 3}}
	noError(t, checkEffects(slices.Clone(right), 3))
	for name, effects := range map[string][]effect{
		"missing":      slices.Clone(right[1:]),
		"twice":        append(slices.Clone(right), effect{search, 1, 4}),
		"out of order": append(slices.Delete(slices.Clone(right), 1, 2), effect{billing, 1, 4}),
	} {
		if checkEffects(effects, 3) == nil {
			t.Errorf("an effect that is %s is not found", name)
		}
	}
}
