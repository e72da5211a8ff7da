package simulation

import (
	"context"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
)

// GenerateRecovery returns a service in which one key stays down with a large backlog, while two other keys have short
// outages, one after the other. The first of them uses up a wake-up of all deferred events. The second, which is the
// last of the troubles, keeps getting events, so that the consumers soon notice its recovery.
func GenerateRecovery(seed uint64) Incident {
	const gone, first, second = 0, 1, 2
	random := rand.New(rand.NewPCG(seed, 5))
	in := Incident{
		Seed:        seed,
		Traffic:     Traffic{PerSecond: 10, Keys: 20, Types: drawOne(random, 1, 5), LargeKey: second, LargeShare: 0.2},
		CallTime:    drawDuration(random, time.Millisecond, 20*time.Millisecond),
		Processes:   drawOne(random, 1, 1, 2, 3),
		Concurrency: drawOne(random, 4, 10),
		Partitions:  drawOne(random, 1, 4),
		Config:      rheo.GroupConfig{Ordering: rheo.OrderingNone},
	}
	addOutage := func(key, events int, from, until time.Duration) {
		in.Bursts = append(in.Bursts, Burst{At: from, Key: key, Events: events})
		in.Troubles = append(in.Troubles, Trouble{Scope: OneKey, Key: key, From: from, Until: until, CallTime: in.CallTime})
	}
	outage := drawDuration(random, 4*time.Second, 8*time.Second)
	addOutage(gone, 25_000+random.IntN(10_000), 5*time.Second, forever)
	addOutage(first, 200, 15*time.Second, 15*time.Second+outage)
	addOutage(second, 200, 40*time.Second, 40*time.Second+outage)
	in.Duration = 40*time.Second + outage + 30*time.Second
	return in
}

// CountUnrecovered plays the incident for its Duration, and returns how many events of its last burst are not done.
func CountUnrecovered(t *testing.T, incident Incident) (left int) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, &incident, Options{})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		s.appendEvents(ctx, s.startService(ctx).Stream())
		cancel()
		s.running.Wait()

		burst := incident.Bursts[len(incident.Bursts)-1]
		for _, e := range s.events {
			if e.Key == burst.Key && e.Appended == burst.At && !e.IsDone {
				left++
			}
		}
		_ = sleep(t.Context(), time.Minute) // let the consumers' last timers fire
	})
	return left
}
