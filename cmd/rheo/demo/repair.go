package demo

import (
	"context"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
)

// These chapters of the tour show a failing event becoming a dead letter and being redriven, followed by a search and a
// replay.

func (t *tour) failEvent(ctx context.Context) error {
	const id = "us-broken-1"
	t.printTitle("An event that nobody can handle")
	t.printText("A sensor reports the magnitude \"strong\" instead of a number, and the handler\n"+
		"of alarms fails on it. It is tried %d times, with exponential backoff.\n"+
		"Then it becomes a dead letter, stored with its error, and blocks nothing.", maxAttempts)
	t.printCommand("rheo append quakes broken.ndjson ...\nrheo dead-letters quakes alarms",
		"alarms.DeadLetters(ctx, rheo.Filter{})")
	broken := rheo.Event{
		ID: id, Key: "us", Type: "earthquake",
		Payload: []byte(`{"id":"` + id + `","properties":{"mag":"strong","place":"somewhere","net":"us","type":"earthquake"}}`),
	}
	if _, err := t.quakes.Append(ctx, broken); err != nil {
		return err
	}
	var calls atomic.Int64
	if _, err := t.consumeAll(ctx, t.alarms, func(_ context.Context, d *rheo.Delivery) error {
		calls.Add(1)
		_, err := isStrong(d)
		return err
	}); err != nil {
		return err
	}
	unfinished, err := t.countUnfinished(ctx, t.alarms)
	if err != nil {
		return err
	}
	for letter, err := range t.alarms.DeadLetters(ctx, rheo.Filter{}) {
		if err != nil {
			return err
		}
		t.printResult("%s, %s: %s", letter.ID, countOf(letter.Attempts, "attempt"), letter.Reason)
	}
	t.printResult("The handler was called %d times; alarms has %s left.", calls.Load(), formatNumber(unfinished[0]))
	return nil
}

func (t *tour) redriveEvent(ctx context.Context) error {
	t.printTitle("Fixed, and tried again")
	t.printText("The event is still in the stream. Once the handler is fixed, the dead letter\n" +
		"is delivered again.")
	t.printCommand("rheo redrive quakes alarms\nrheo lag quakes alarms", "alarms.Redrive(ctx, letters...)")
	letters, err := rheo.Collect(t.alarms.DeadLetters(ctx, rheo.Filter{}))
	if err != nil {
		return err
	}
	n, err := t.alarms.Redrive(ctx, letters...)
	if err != nil {
		return err
	}
	if _, err := t.consumeAll(ctx, t.alarms, func(context.Context, *rheo.Delivery) error { return nil }); err != nil {
		return err
	}
	info, err := t.alarms.Info(ctx)
	if err != nil {
		return err
	}
	t.printResult("%s delivered again and handled; %s left.\nalarms has %s left.", countOf(n, "dead letter"),
		formatNumber(info.DeadLetters), formatNumber(info.Unfinished))
	return nil
}

var strongQuakes = rheo.Filter{Where: []rheo.Condition{{Field: "payload.properties.mag", Op: ">=", Value: 5}}}

func (t *tour) searchStream(ctx context.Context) error {
	t.printTitle("Finished is not gone: search the stream")
	t.printText("Reading removes nothing from the stream. You can search every field.")
	t.printCommand("rheo query quakes --where 'payload.properties.mag >= 5' --by-time", "quakes.Query(ctx, filter, nil)")
	began := time.Now()
	found, err := rheo.Collect(t.quakes.Query(ctx, strongQuakes, &rheo.QueryOptions{ByTime: true}))
	if err != nil {
		return err
	}
	elapsed := time.Since(began)
	type quake struct {
		Properties struct {
			Mag   float64
			Place string
		}
	}
	var strongest quake
	var event rheo.Event
	for _, e := range found {
		var q quake
		if err := json.Unmarshal(e.Payload, &q); err != nil {
			return err
		}
		if q.Properties.Mag > strongest.Properties.Mag {
			strongest = q
			event = e
		}
	}
	t.printResult("%s of magnitude 5 and more, found in %s. The strongest:\nM %.1f, %s, %s", countOf(len(found), "earthquake"),
		formatElapsed(elapsed), strongest.Properties.Mag, strongest.Properties.Place, event.Timestamp.UTC().Format("2006-01-02 15:04:05Z"))
	return nil
}

func (t *tour) replayEvents(ctx context.Context) error {
	t.printTitle("And do it again")
	t.printText("Suppose the rule for alarms changes. Replay the strong earthquakes, using\n" +
		"the same search. No event is copied, and archive is not affected.")
	t.printCommand("rheo replay quakes alarms --where 'payload.properties.mag >= 5'\nrheo consume quakes alarms --until-empty",
		"alarms.Replay(ctx, filter)")
	replayed, err := t.alarms.Replay(ctx, strongQuakes)
	if err != nil {
		return err
	}
	var handled, strong atomic.Int64
	if _, err := t.consumeAll(ctx, t.alarms, func(_ context.Context, d *rheo.Delivery) error {
		handled.Add(1)
		isStrong, err := isStrong(d)
		if isStrong {
			strong.Add(1)
		}
		return err
	}); err != nil {
		return err
	}
	unfinished, err := t.countUnfinished(ctx, t.alarms, t.archive)
	if err != nil {
		return err
	}
	t.printResult("%s delivered again, %s handled, %s of them strong.\nalarms has %s left.", countOf(replayed, "event"),
		formatNumber(handled.Load()), formatNumber(strong.Load()), formatNumber(unfinished[0]))
	t.printResult("archive has %s left: the broken event, which it has yet to see.", formatNumber(unfinished[1]))
	return nil
}

func (t *tour) sayGoodbye(context.Context) error {
	fmt.Fprintf(t.Stdout, "\nThat was it, in %s. rheo --help lists the commands. The Go package is\ngithub.com/rheo-go/rheo.\n",
		formatElapsed(time.Since(t.began)))
	return nil
}

// isStrong is the work of the tour's handlers. It fails if the magnitude is not a number.
func isStrong(d *rheo.Delivery) (bool, error) {
	var quake struct{ Properties struct{ Mag any } }
	if err := json.Unmarshal(d.Payload, &quake); err != nil {
		return false, err
	}
	switch mag := quake.Properties.Mag.(type) {
	case nil: // not measured
		return false, nil
	case float64:
		return mag >= 5, nil
	default:
		return false, fmt.Errorf("magnitude %q is not a number", fmt.Sprint(mag))
	}
}
