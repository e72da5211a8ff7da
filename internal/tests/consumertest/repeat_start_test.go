package consumertest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

// The clock of a bubble starts at midnight UTC on Saturday, 1 January 2000.

var hourlyAndAtStart = rheo.StartingNow(rheo.Every(time.Hour))

// listedTimes is a schedule that fires at the given times, which must be in order.
type listedTimes []time.Time

func (l listedTimes) Next(t time.Time) time.Time {
	if i := slices.IndexFunc(l, t.Before); i >= 0 {
		return l[i]
	}
	return time.Time{}
}

func TestStartingNowAppendsOnceForAllProcesses(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		passTime(20 * time.Minute)
		started := time.Now()
		for range 3 {
			b.t.Cleanup(b.repeat(hourlyAndAtStart))
			passTime(10 * time.Minute)
		}
		events, err := rheo.Collect(b.stream.Query(b.t.Context(), rheo.Filter{}, nil))
		b.must(err)
		if len(events) != 1 || !events[0].Timestamp.Equal(started) {
			t.Errorf("the log has %v, want one event with the time of the start", events)
		}
		passTime(80 * time.Minute)
		expectEqual(t, "log", b.loggedIDs(), []string{"tick 00:00:00Z", "tick 01:00:00Z", "tick 02:00:00Z"})
	})
}

func TestStartingNowFindsTheCurrentPeriod(t *testing.T) {
	at := func(year int, seconds ...int) (times listedTimes) {
		for _, s := range seconds {
			times = append(times, time.Date(year, 1, 1, 0, 0, s, 0, time.UTC))
		}
		return times
	}
	for want, times := range map[string]rheo.Recurrence{
		"tick 10:00:00Z":            nextFunc(func(t time.Time) time.Time { return t.Add(time.Hour) }), // cron's "@every 1h"
		"tick 10:20:00Z":            rheo.StartingNow(rheo.Every(10 * time.Minute)),                    // the start is exactly on time
		"tick 01:30:00Z":            rheo.Daily(2, 30, time.FixedZone("", 3600)),
		"tick/1999-12-27T09:00:00Z": rheo.Weekly(time.Monday, 9, 0, time.UTC),
		"tick/1999-12-15T09:00:00Z": rheo.Monthly(15, 9, 0, time.UTC),
		"tick/1996-01-01T00:00:03Z": slices.Concat(at(1996, 0, 1, 2, 3), at(2004, 0)),
		"tick/1970-01-01T00:00:00Z": at(2001, 0),
	} {
		withScheduler(t, func(b *scheduleBed) {
			passTime(10*time.Hour + 20*time.Minute)
			b.repeat(rheo.StartingNow(times))()
			passTime(time.Minute)
			b.repeat(rheo.StartingNow(times))()
			expectEqual(t, "log", b.loggedIDs(), []string{want})
		})
	}
}

func TestStartingNowWithUnusableSchedule(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		for _, times := range []rheo.Recurrence{nil, rheo.Every(0), rheo.Daily(24, 0, time.UTC)} {
			if err := b.stream.Repeat(b.t.Context(), "tick", rheo.StartingNow(times), rheo.Event{}); !errors.Is(err, rheo.ErrInvalid) {
				t.Errorf("%v: got %v, want ErrInvalid", times, err)
			}
		}
		hasEnded := listedTimes{time.Now().Add(-time.Hour)}
		b.must(b.stream.Repeat(b.t.Context(), "tick", rheo.StartingNow(hasEnded), rheo.Event{}))
		expectEqual(t, "log", b.loggedIDs(), nil)
	})
}

func TestStartingNowRemembersTrimmedOccurrence(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		for i := range 1500 { // these fill more than a page, and are due at the same time
			b.schedule(b.stream, time.Hour, fmt.Sprint("other-", i))
		}
		passTime(time.Minute)
		b.repeat(hourlyAndAtStart)()
		b.trimAll()
		passTime(time.Minute)
		b.repeat(hourlyAndAtStart)()
		expectEqual(t, "log after a restart", b.loggedIDs(), nil)
		repeatIn(b.t, b.stream, "new", hourlyAndAtStart, rheo.Event{})()
		expectEqual(t, "log with a new job", b.loggedIDs(), []string{"new 00:00:00Z"})
	})
}

// forgetfulScheduler has forgotten every ID, as Redis does after its idempotency window.
type forgetfulScheduler struct {
	*countingScheduler
	appends int
}

func (*forgetfulScheduler) FindIDs(context.Context, string, map[int][]string) ([]rheo.Event, error) {
	return nil, nil
}

func (s *forgetfulScheduler) Capabilities() store.Capabilities {
	c := s.countingScheduler.Capabilities()
	c.ForgetsIDs = true
	return c
}

func (s *forgetfulScheduler) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) ([]rheo.Event, int, error) {
	s.appends++
	return s.countingScheduler.Append(ctx, r, events)
}

func TestStartingNowOnStoreThatForgetsIDs(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		forgetful := &forgetfulScheduler{countingScheduler: b.scheduler}
		for range 2 {
			passTime(time.Minute)
			repeatIn(b.t, rheo.New(forgetful, nil).Stream("stream"), "tick", hourlyAndAtStart, rheo.Event{})()
		}
		if forgetful.appends != 1 {
			t.Errorf("%d appends, want 1", forgetful.appends)
		}
	})
}

func TestStartingNowBesideOlderVersion(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		passTime(time.Minute)
		defer repeatIn(b.t, b.stream, "tick", rheo.Every(time.Hour), rheo.Event{Type: "old"})()
		b.repeat(hourlyAndAtStart)()
		expectEqual(t, "log in the first period", b.loggedIDs(), []string{"tick 00:00:00Z"})
		passTime(time.Hour)
		b.repeat(hourlyAndAtStart)()
		expectEqual(t, "log in the second period", b.loggedIDs(), []string{"tick 00:00:00Z", "tick 01:00:00Z"})
		b.trimAll()
		b.repeat(hourlyAndAtStart)()
		expectEqual(t, "log after a trim", b.loggedIDs(), nil)
	})
}

func TestStartingNowAfterDowntime(t *testing.T) {
	withScheduler(t, func(b *scheduleBed) {
		b.repeat(hourlyAndAtStart)()
		passTime(90 * time.Minute)
		b.repeat(hourlyAndAtStart)()
		expectEqual(t, "log after one missed time", b.loggedIDs(), []string{"tick 00:00:00Z", "tick 01:00:00Z"})
		b.trimAll()
		passTime(4 * time.Hour)
		b.repeat(hourlyAndAtStart)()
		expectEqual(t, "log after four missed times", b.loggedIDs(), []string{"tick 02:00:00Z", "tick 05:00:00Z"})
	})
}

func TestStartingNowWaitsForTheStore(t *testing.T) {
	for outage, want := range map[time.Duration]string{10 * time.Minute: "tick 00:00:00Z", time.Hour: "tick 01:00:00Z"} {
		withScheduler(t, func(b *scheduleBed) {
			passTime(20 * time.Minute)
			b.scheduler.failure.Store(&rheo.ErrUnavailable)
			defer b.repeat(hourlyAndAtStart)()
			passTime(outage)
			b.scheduler.failure.Store(nil)
			passTime(time.Minute)
			expectEqual(t, "log", b.loggedIDs(), []string{want})
		})
	}
}

// However processes start and stop, and whenever the log is trimmed, each period in which Repeat ran has exactly one
// event.
func TestStartingNowPromises(t *testing.T) {
	first := tier.Seed(t)
	for seed := range uint64(tier.Size(30, 500)) {
		random := rand.New(rand.NewPCG(first, seed))
		withScheduler(t, func(b *scheduleBed) {
			var stops []func()
			var appended []string
			wanted := make(map[string]bool)
			for range 40 {
				passTime(time.Duration(1+random.IntN(25))*time.Minute + time.Second)
				switch step := random.IntN(4); {
				case step == 0:
					appended = append(appended, b.loggedIDs()...)
					b.trimAll()
				case step == 1 || len(stops) == 0:
					stops = append(stops, b.repeat(hourlyAndAtStart))
				default:
					stops[0]()
					stops = stops[1:]
				}
				if len(stops) > 0 {
					wanted[time.Now().UTC().Format("tick 15:00:00Z")] = true
				}
			}
			for _, stop := range stops {
				stop()
			}
			appended = sorted(append(appended, b.loggedIDs()...))
			expectEqual(t, fmt.Sprint("events of seed ", seed), appended, slices.Compact(slices.Clone(appended)))
			for id := range wanted {
				if !slices.Contains(appended, id) {
					t.Errorf("seed %d: %s is missing from %q", seed, id, appended)
				}
			}
		})
	}
}
