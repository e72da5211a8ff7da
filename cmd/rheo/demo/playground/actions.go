package playground

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
)

// The page's buttons are all handled on the goroutine of world.run, so they need no locks.

// An action is a button click. consumer is set only for the buttons on a consumer's card.
type action struct{ name, consumer string }

// runAction ignores actions that no longer apply, because another visitor may have clicked first.
func (w *world) runAction(ctx context.Context, a action) error {
	for _, c := range w.consumers {
		if c.name == a.consumer {
			w.changeConsumer(ctx, c, a.name)
			return nil
		}
	}
	switch a.name {
	case "add":
		if len(w.consumers) < maxConsumers {
			w.setStory("*%s* joins in. It needs no setup and takes the next available event.", w.addConsumer(ctx).name)
		}
	case "pause":
		w.isPaused = !w.isPaused
	case "crash-any":
		w.wantsCrash = w.hasRunningConsumer()
		w.isPaused = false
		if !w.wantsCrash {
			w.setStory("No consumer is running. Start one first.")
		}
	case "outage":
		w.toggleOutage()
	case "network":
		w.toggleNetwork()
	case "break":
		broken := w.takeQuake()
		broken.Magnitude = "strong"
		w.setStory("A sensor reports the magnitude *“strong”*. No consumer can read that. The event is retried while the others continue.")
		return w.appendQuakes(ctx, broken)
	case "redrive":
		return w.fixAndRedrive(ctx)
	case "replay":
		return w.replayDay(ctx)
	}
	return nil
}

func (w *world) changeConsumer(ctx context.Context, c *consumer, change string) {
	switch {
	case change == "start" && !c.isRunning:
		w.startConsumer(ctx, c)
		w.setStory("*%s* is back and takes the next free event.", c.name)
	case !c.isRunning:
	case change == "slow" && c.isSlow.Load():
		c.isSlow.Store(false)
		w.setStory("*%s* is fast again.", c.name)
	case change == "slow":
		c.isSlow.Store(true)
		w.setStory("*%s* is slow now. The others take more of the work.", c.name)
	case change == "stop":
		c.stop()
		then := "No consumer is running now, so the events wait in the log."
		if w.hasRunningConsumer() {
			then = "The others share its work."
		}
		w.setStory("*%s* finishes its current work, then stops. %s", c.name, then)
	case change == "crash":
		w.crashConsumer(c)
	}
}

func (w *world) hasRunningConsumer() bool {
	return slices.ContainsFunc(w.consumers, func(c *consumer) bool { return c.isRunning })
}

// crashBusyConsumer crashes a consumer that is less than halfway through sending a warning, if there is one.
func (w *world) crashBusyConsumer() {
	for _, c := range w.consumers {
		if j := c.process.job.Load(); c.isRunning && j != nil && time.Since(j.began) < j.takes/2 {
			w.wantsCrash = false
			w.crashConsumer(c)
			return
		}
	}
}

func (w *world) crashConsumer(c *consumer) {
	c.crash()
	if c.process.job.Load() == nil {
		w.setStory("*%s* crashed. It had nothing to do, so nobody notices.", c.name)
		return
	}
	w.setStory("*%s* crashed in the middle of a warning. In a few seconds its lease expires, and another consumer takes over.", c.name)
}

func (w *world) toggleOutage() {
	if wasDown := w.isSMSDown.Swap(!w.isSMSDown.Load()); wasDown {
		w.setStory("The service is back. The consumers work through the events that have piled up.")
		return
	}
	w.setStory("No warning gets out. The events wait in the log and are *tried again*, however long it takes.")
}

func (w *world) toggleNetwork() {
	if wasDown := w.isAlaskaDown.Swap(!w.isAlaskaDown.Load()); wasDown {
		w.setStory("Alaska’s network is back. Each town gets its warnings, in order.")
		return
	}
	w.setStory("Warnings for Alaska are retried, and later ones wait behind them. *The rest of the world is unaffected.*")
}

func (w *world) fixAndRedrive(ctx context.Context) error {
	letters, err := rheo.Collect(w.alarms.DeadLetters(ctx, rheo.Filter{}))
	if err != nil || len(letters) == 0 {
		return err
	}
	w.fixedThrough.Store(w.newest.Number)
	w.setStory("Fixed. The event is still in the log, so it is delivered again.")
	_, err = w.alarms.Redrive(rheo.AllowOutOfOrder(ctx), letters...) // a late warning overwrites nothing
	return err
}

// replayDay replays an average day's worth of earthquakes. It selects them by number, because their times repeat every
// week.
func (w *world) replayDay(ctx context.Context) error {
	dayAgo := w.newest.Number - int64(len(w.week)/7)
	n, err := w.alarms.Replay(ctx, rheo.Filter{Where: []rheo.Condition{{Field: "payload.number", Op: ">", Value: dayAgo}}})
	if n == 0 {
		w.setStory("There is nothing to replay: the events of the last day are all still waiting.")
		return err
	}
	w.setStory("*%d events* are waiting again. The log keeps finished events, so you can reprocess a day after fixing a bug.", n)
	return err
}
