package chaostest_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

// In this campaign, all features that make events wait are on together, in a stream with a limit. Meanwhile processes are killed, stopped and
// frozen. One key is paused and one fails, until all other events are finished and the stream is down to its limit. So their events come from
// the copies that retention has kept. The first process appends the events, waits for some, and ends the pause.

// The keys with a part of their own. Each has one event in a hundred, but busyKey has five, and is slowed down by the rate of each key.
const (
	pausedKey    = "paused"
	failingKey   = "failing"
	throttledKey = "throttled"
	stepsKey     = "steps"
	busyKey      = "busy"
)

const (
	featureBatch = 100 // events in one append
	featureSteps = 3   // of each event of stepsKey
	busySeconds  = 4   // for which the rate stretches the events of busyKey
)

func featureKeyOf(number int) string {
	switch place := number % featureBatch; {
	case place%20 == 10:
		return busyKey
	case place < 4:
		return []string{pausedKey, failingKey, throttledKey, stepsKey}[place]
	}
	return fmt.Sprint("customer-", number%197)
}

func (a *assignment) featureLimit() int64 { return int64(max(a.Events/10, 3*featureBatch)) }

// releaseFile exists from just before the pause ends. The failing key then works, too.
func releaseFile(dir string) string { return filepath.Join(dir, "released") }

func playFeatures(t *testing.T, name string) {
	t.Helper()
	events := max(*eventsFlag/5, 2000) / featureBatch * featureBatch
	c := newCampaign(t, newSite(t, name), events, 5*time.Minute+time.Duration(events)*(10*time.Millisecond+3**delayFlag))
	c.HasFeatures = true
	c.site.losePrimary = nil
	c.withClient(t, func(client *rheo.Client) {
		noError(t, c.prepareFeatures(t.Context(), client.Stream(streamName).Group(billing)))
	})
	steps := c.spreadSteps(3+events/2000, 2*c.effectLease(), killStep, deployStep, pauseStep)
	noError(t, c.runProcesses(t.Context(), steps, func() int { return countHandled(c.Dir) * 2 * len(groups) })) // two entries per event
	var entries []entry
	var calls []callSpan
	for _, file := range findJournals(c.Dir) {
		some, err := readJournal(file)
		noError(t, err)
		entries = append(entries, some...)
		calls = append(calls, listCalls(some, c.effectLease())...)
	}
	atOnce := countMostAtOnce(calls)
	if atOnce > maxConcurrent {
		t.Errorf("%d handlers ran at once, and MaxConcurrent is %d", atOnce, maxConcurrent)
	}
	released, err := os.ReadFile(releaseFile(c.Dir))
	noError(t, err)
	releasedAt, err := strconv.ParseInt(string(released), 10, 64)
	noError(t, err)
	if err := judgeFeatures(entries, events, releasedAt); err != nil {
		t.Error(shorten(err))
	}
	c.withClient(t, func(client *rheo.Client) {
		noError(t, c.checkFeatureEnd(t.Context(), client.Stream(streamName).Group(billing)))
	})
	t.Logf("%d processes, %d events, %d journal entries, %d handlers at once", len(findJournals(c.Dir)), events, len(entries), atOnce)
}

func (c *campaign) prepareFeatures(ctx context.Context, g *rheo.Group) error {
	stream, err := g.Stream().Client().EnsureStream(ctx, streamName, &rheo.StreamConfig{Partitions: 2, MaxEvents: c.featureLimit()})
	if err != nil {
		return err
	}
	_, err = stream.EnsureGroup(ctx, billing, &rheo.GroupConfig{
		Ordering: rheo.OrderingKey, MaxAttempts: -1, MinRetryDelay: 50 * time.Millisecond, MaxRetryDelay: time.Second,
		MaxConcurrent: maxConcurrent,
		Rate:          rheo.Rate{Events: c.Events, Per: 2 * time.Second},
		RatePerKey:    rheo.Rate{Events: c.Events / 20, Per: busySeconds * time.Second},
	})
	if err != nil {
		return err
	}
	return g.PauseKey(ctx, pausedKey, "has not paid", time.Time{})
}

// runWithFeatures is a process of the campaign. It runs until ctx ends or all events are finished.
func (a *assignment) runWithFeatures(ctx context.Context, s rheo.Store, j *journal) (isFinished bool, err error) {
	client := rheo.New(s, &rheo.Options{Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))})
	p := &process{assignment: *a, journal: j, stream: client.Stream(streamName)}
	group := p.stream.Group(billing)
	ctx, stop := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	tasks.Go(func() {
		err = rheo.NewConsumer(group, p.handleFeatures, &rheo.ConsumerOptions{LeaseDuration: a.effectLease(), StopTimeout: time.Second}).Run(ctx)
		stop()
	})
	if p.Process == 0 {
		tasks.Go(func() { repeatUntilDone(ctx, func() error { return p.directFeatures(ctx, group) }) })
	}
	for ctx.Err() == nil && !isFinished {
		<-time.After(300 * time.Millisecond)
		_, _ = p.stream.Trim(ctx) // more often than the consumer would; after an error, the next one goes on
		info, infoErr := group.Info(ctx)
		isFinished = infoErr == nil && info.Unfinished == 0 && exists(releaseFile(p.Dir))
	}
	stop()
	tasks.Wait()
	return isFinished, err
}

// repeatUntilDone logs errors. If they last, the campaign runs out of time and shows them.
func repeatUntilDone(ctx context.Context, task func() error) {
	for err := task(); err != nil && ctx.Err() == nil; err = task() {
		fmt.Fprintln(os.Stderr, err)
		<-time.After(200 * time.Millisecond)
	}
}

// directFeatures goes on where an earlier process was killed.
func (p *process) directFeatures(ctx context.Context, group *rheo.Group) error {
	if !exists(releaseFile(p.Dir)) {
		if err := p.appendFeatures(ctx, group); err != nil {
			return err
		}
		if err := p.waitForLimit(ctx, group); err != nil {
			return err
		}
		temporary := releaseFile(p.Dir) + ".new"
		if err := os.WriteFile(temporary, fmt.Append(nil, time.Now().UnixMicro()), 0o600); err != nil {
			return err
		}
		if err := os.Rename(temporary, releaseFile(p.Dir)); err != nil {
			return err
		}
	}
	return group.ResumeKey(ctx, pausedKey)
}

// appendFeatures appends the missing events. After every tenth batch, it waits for the event with steps.
func (p *process) appendFeatures(ctx context.Context, group *rheo.Group) error {
	info, err := p.stream.Info(ctx)
	if err != nil {
		return err
	}
	appended := int(info.Last[0] + info.Last[1])
	for first := appended / featureBatch * featureBatch; first < p.Events; first += featureBatch {
		batch := make([]rheo.Event, featureBatch)
		for i := range batch {
			batch[i] = rheo.Event{ID: strconv.Itoa(first + i), Key: featureKeyOf(first + i)}
		}
		stored, err := p.stream.Append(ctx, batch...)
		if err != nil {
			return err
		}
		if first%(10*featureBatch) != 0 {
			continue
		}
		if err := group.Wait(ctx, stored[3]); err != nil {
			return err
		}
		if err := p.journal.write(newFeatureEntry(awaited, first+3, 0)); err != nil {
			return err
		}
	}
	return nil
}

// waitForLimit returns when only the paused and the failing key have unfinished events, and retention has passed them.
func (p *process) waitForLimit(ctx context.Context, group *rheo.Group) error {
	for ; ctx.Err() == nil; <-time.After(100 * time.Millisecond) {
		progress, err := group.Info(ctx)
		if err != nil {
			return err
		}
		stream, err := p.stream.Info(ctx)
		if err != nil {
			return err
		}
		if progress.Unfinished <= int64(2*p.Events/featureBatch) && stream.Events <= p.featureLimit()+featureBatch && stream.Kept > 0 {
			return nil
		}
	}
	return ctx.Err()
}

func newFeatureEntry(what uint8, number, step int) entry {
	return entry{What: what, Sequence: uint32(number), Attempt: uint32(step), At: time.Now().UnixMicro()}
}

func (p *process) handleFeatures(ctx context.Context, d *rheo.Delivery) error {
	number, err := strconv.Atoi(d.ID)
	if err != nil {
		return err
	}
	step := len(d.Progress)
	if err := p.journal.write(newFeatureEntry(began, number, step)); err != nil {
		return err
	}
	<-time.After(featureCallTime)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case d.Key == failingKey && !exists(releaseFile(p.Dir)):
		return errors.New("the address is wrong")
	case d.Key == throttledKey && rand.N(4) == 0:
		return rheo.Throttle(100 * time.Millisecond)
	case d.Key == stepsKey && step+1 < featureSteps:
		return rheo.Continue(d.Progress + "x")
	}
	return p.journal.write(newFeatureEntry(succeeded, number, step))
}

func (c *campaign) checkFeatureEnd(ctx context.Context, g *rheo.Group) error {
	if _, err := g.Stream().Trim(ctx); err != nil {
		return err
	}
	stream, err := g.Stream().Info(ctx)
	if err != nil {
		return err
	}
	group, err := g.Info(ctx)
	if err != nil {
		return err
	}
	appended := stream.Last[0] + stream.Last[1]
	if appended != int64(c.Events) || stream.Events > c.featureLimit() || stream.Kept+group.Unfinished+group.Missed+group.DeadLetters > 0 {
		return fmt.Errorf("in the end, the stream is %+v, and the group %+v", stream, group)
	}
	return nil
}

// judgeFeatures compares the first time at which each thing has happened. A crash may repeat anything later.
func judgeFeatures(entries []entry, events int, releasedAt int64) error {
	type happening struct {
		what         uint8
		number, step int
	}
	first := make(map[happening]int64)
	for _, e := range entries {
		h := happening{e.What, int(e.Sequence), int(e.Attempt)}
		first[h] = min(cmp.Or(first[h], e.At), e.At)
	}
	var faults []error
	keyDoneAt := make(map[string]int64) // when the last event of each key has succeeded
	for number := range events {
		key := featureKeyOf(number)
		lastStep := 0
		if key == stepsKey {
			lastStep = featureSteps - 1
		}
		beganAt := first[happening{began, number, 0}]
		doneAt := first[happening{succeeded, number, lastStep}]
		awaitedAt := first[happening{awaited, number, 0}]
		var fault string
		switch {
		case beganAt == 0 || doneAt == 0:
			fault = "was not handled from its first step to its last"
		case beganAt < keyDoneAt[key]:
			fault = "has begun before the earlier event of its key was finished"
		case key == pausedKey && beganAt < releasedAt:
			fault = "has begun during the pause"
		case awaitedAt != 0 && awaitedAt < doneAt:
			fault = "was not finished when Wait returned"
		}
		if fault != "" {
			faults = append(faults, fmt.Errorf("event %d of the key %q %s", number, key, fault))
		}
		keyDoneAt[key] = doneAt
	}
	took := time.Duration(keyDoneAt[busyKey]-first[happening{began, 10, 0}]) * time.Microsecond
	if took < busySeconds*time.Second*3/4 { // the rate allows a burst
		faults = append(faults, fmt.Errorf("the events of the busy key took %v, and its rate needs %d seconds", took, busySeconds))
	}
	return errors.Join(faults...)
}

func TestJudgeFeaturesFindsFaults(t *testing.T) {
	t.Parallel()
	const events, gap = 200, 50_000 // microseconds between two events
	play := func(change func(e *entry), releasedAt int64) error {
		var entries []entry
		for number := range uint32(events) {
			at := int64(number+1) * gap
			done := entry{What: succeeded, Sequence: number, At: at + 1}
			if featureKeyOf(int(number)) == stepsKey {
				done.Attempt = featureSteps - 1
			}
			entries = append(entries, entry{What: began, Sequence: number, At: at}, done, entry{What: awaited, Sequence: number, At: at + 2})
		}
		for i := range entries {
			change(&entries[i])
		}
		return judgeFeatures(entries, events, releasedAt)
	}
	noError(t, play(func(*entry) {}, 0))
	early := func(what uint8, number uint32) func(*entry) {
		return func(e *entry) {
			if e.What == what && e.Sequence == number {
				e.At = 1
			}
		}
	}
	for fault, err := range map[string]error{
		"a pause that is ignored": play(func(*entry) {}, 2*gap),
		"a step that is missing":  play(func(e *entry) { e.Attempt = 0 }, 0),
		"a rate that is ignored":  play(func(e *entry) { e.At = e.At/100 + 1 }, 0),
		"an event out of order":   play(early(began, 102), 0),
		"a wait that ends early":  play(early(awaited, 103), 0),
	} {
		if err == nil {
			t.Errorf("the judge does not find %s", fault)
		}
	}
}
