package breaker

import (
	"fmt"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
)

const (
	keyOpens  = "so the circuit breaker defers them"
	keyIsSlow = "are slow and need more handlers"
	keyCloses = "closes for its key or type"
)

func TestOutageIsReportedOnceItLasts(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.progress.Waiting = 100
		c.failAll(event{})
		c.idle(3 * time.Second)
		c.succeed(event{})
		expect(t, "log of a brief outage", c.log.String(), "")

		c.failAll(event{key: "a"})
		c.failAll(event{key: "b"})
		for _, wait := range []time.Duration{time.Second, 10 * time.Second} {
			c.queue(event{})
			c.end(failure, c.step()...)
			c.idle(wait)
		}
		c.queue(event{})
		c.end(success, c.step()...)
		expect(t, "keys that are named during the outage", c.countLogged(keyOpens), 0)
		c.idle(2 * time.Second)
		expect(t, "notices", fmt.Sprint(c.notices), "[paused resumed]")
		expect(t, "warnings", c.countLogged("all events are failing"), 1)
		expect(t, "lines that count the probes since the warning", c.countLogged("tries=1\n"), 1)
	})
}

func TestHoldIsLoggedOncePerState(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.progress.Waiting = 100
		c.open(event{key: "down"})
		c.plan()
		c.idle(3 * time.Second)
		expect(t, "log of a brief hold", c.log.String(), "")
		c.idle(10 * time.Second)
		expect(t, "warnings", c.countLogged(keyOpens), 1)

		c.call(event{key: "down"}, time.Second, success)
		passTime(time.Millisecond)
		c.deferAll(1, event{key: "down", deferred: true})
		c.idle(10 * time.Second)
		expect(t, "lines about the slow key", c.countLogged(keyIsSlow), 1)
		expect(t, "lines about its end", c.countLogged(keyCloses), 0)

		c.succeed(event{key: "down"})
		c.open(event{deferred: true})
		c.idle(10 * time.Second)
		expect(t, "lines about its end", c.countLogged(keyCloses), 1)
		expect(t, "lines in all", c.countLogged("\n"), 3)
	})
}

func TestSlowCircuitIsHoldOnlyIfEventsPileUp(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.progress.Waiting = 100
		c.succeed(event{})
		c.warmUp("export")
		for range 4 {
			c.call(event{kind: "export"}, time.Second, success)
		}
		passTime(time.Second)
		c.deferAll(1, event{kind: "export"})
		expect(t, "holds after one deferral", len(c.ListHolds()), 0)
		c.deferAll(1, event{kind: "export", deferred: true})
		c.idle(10 * time.Second)
		expect(t, "lines after the event was deferred again", c.countLogged("type=export"), 1)
	})
}

func TestReportsOfManyHoldsAreBounded(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.progress.Waiting = 100
		for i := range 60 {
			c.open(event{key: fmt.Sprint("down", i)})
			key := fmt.Sprint("slow", i)
			c.slowDown(key, time.Second)
		}
		for i := range 60 {
			passTime(time.Millisecond)
			c.deferAll(1, event{key: fmt.Sprint("slow", i), deferred: true})
		}
		c.idle(15 * time.Second)
		expect(t, "lines", c.countLogged("\n"), 100)
		expect(t, "saved holds", fmt.Sprint(c.saves), "[10+110]")
	})
}

func TestSavedHoldsFollowCircuits(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		expectSaves := func(after time.Duration, want string) {
			t.Helper()
			c.saves = nil
			c.idle(after)
			expect(t, "saves", fmt.Sprint(c.saves), want)
		}
		c.progress.Waiting = 100
		c.open(event{key: "down"})
		expectSaves(3*time.Second, "[]")
		c.storeErr = errkind.ErrUnavailable
		expectSaves(6*time.Second, "[1+0 1+0]")
		c.storeErr = errkind.ErrInvalid
		expectSaves(6*time.Second, "[1+0]")
		c.storeErr = nil
		expectSaves(time.Minute, "[1+0]")
		expectSaves(100*time.Second, "[1+0]")
		c.storeErr = errkind.ErrUnavailable
		c.idle(20 * time.Second) // the incident ends while the store is unreachable
		c.storeErr = nil
		expectSaves(2*time.Minute, "[0+0]")
		c.Stop(t.Context())
		expect(t, "saves after a stop without holds", len(c.saves), 1)

		c.open(event{key: "other"})
		expectSaves(5*time.Second, "[1+0]")
		c.Stop(t.Context())
		expect(t, "saves after a stop", fmt.Sprint(c.saves), "[1+0 0+0]")
		c.succeed(event{key: "other"})
		expectSaves(2*time.Minute, "[]")
	})
}

func TestHoldsEndWhenNoEventIsLeft(t *testing.T) {
	for progress, want := range map[Progress]int{{}: 0, {Waiting: 1}: 1, {InFlight: 1}: 1} {
		withConsumer(t, func(c *testConsumer) {
			c.open(event{key: "down"})
			expect(t, "holds before the first poll", len(c.ListHolds()), 1)
			c.progress = progress
			c.idle(time.Second)
			expect(t, "holds", len(c.ListHolds()), want)
		})
	}
}
