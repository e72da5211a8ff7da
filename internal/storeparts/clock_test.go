package storeparts_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// trip says how long a question takes to reach the database, and how long the answer takes back.
type trip struct{ there, back time.Duration }

// distantDatabase has a clock of its own, and answers after the next of its trips. The last trip repeats.
type distantDatabase struct {
	clock     storeparts.DatabaseClock
	ahead     time.Duration // of this machine
	trips     []trip
	questions int
}

func (d *distantDatabase) ask(context.Context) error {
	next := d.trips[min(d.questions, len(d.trips)-1)]
	d.questions++
	sent := time.Now()
	time.Sleep(next.there)
	micros := time.Now().Add(d.ahead).UnixMicro()
	time.Sleep(next.back)
	d.clock.AddSample(sent, micros)
	return nil
}

// measureError returns by how much the clock is ahead of the database.
func (d *distantDatabase) measureError(t *testing.T) time.Duration {
	t.Helper()
	now, err := d.clock.Now(t.Context(), d.ask)
	if err != nil {
		t.Fatal(err)
	}
	return now.Sub(time.Now().Add(d.ahead))
}

func TestSlowAnswerDoesNotSetTheClock(t *testing.T) {
	t.Parallel()
	quick := trip{time.Millisecond, time.Millisecond}
	for name, test := range map[string]struct {
		trips     []trip
		questions int
		want      time.Duration
	}{
		"a quick answer":        {[]trip{quick}, 1, -time.Millisecond},
		"the question waits":    {[]trip{{there: 9 * time.Second}, quick}, 2, 0},
		"the answer waits":      {[]trip{{back: 9 * time.Second}, quick}, 2, -time.Millisecond},
		"every question waits":  {[]trip{{there: 9 * time.Second}}, 2, 0},
		"a very distant server": {[]trip{{200 * time.Millisecond, 200 * time.Millisecond}}, 2, -200 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				d := &distantDatabase{ahead: time.Hour, trips: test.trips}
				for range 3 {
					if got := d.measureError(t); got != test.want || d.questions != test.questions {
						t.Fatalf("the clock is ahead by %v after %d questions, want %v after %d", got, d.questions, test.want, test.questions)
					}
				}
			})
		})
	}
}

// After one quick answer, no number of slow ones makes the clock worse. A quick answer also finds a server with another time, as after a failover.
func TestClockStaysRight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const quick = time.Millisecond
		rng := rand.New(rand.NewPCG(1, 2))
		upTo := func(limit time.Duration) time.Duration {
			return time.Duration(rng.Int64N(int64(limit))).Truncate(time.Microsecond)
		}
		var d distantDatabase
		for step := range 1000 {
			d.trips = []trip{{upTo(10 * time.Second), upTo(10 * time.Second)}}
			if step%20 == 0 {
				d.ahead = upTo(time.Minute) - 30*time.Second
				d.trips = []trip{{upTo(quick), upTo(quick)}}
			}
			_ = d.ask(t.Context()) // as a fetch does
			time.Sleep(upTo(20 * time.Second))
			if got := d.measureError(t); got.Abs() > quick {
				t.Fatalf("step %d: the clock is ahead by %v", step, got)
			}
		}
	})
}

func TestClockReturnsTheErrorOfTheQuestion(t *testing.T) {
	t.Parallel()
	var clock storeparts.DatabaseClock
	want := errors.New("no primary")
	if _, err := clock.Now(t.Context(), func(context.Context) error { return want }); !errors.Is(err, want) {
		t.Errorf("the error is %v, want %v", err, want)
	}
}
