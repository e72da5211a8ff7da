package demo

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
)

// These are the first chapters of the tour: create a store, append the same events twice without duplicates, and read
// them with two groups.

// The retry policy of the alarms group.
const (
	maxAttempts   = 3
	minRetryDelay = 50 * time.Millisecond
)

func (t *tour) createStore(ctx context.Context) error {
	for _, name := range []string{streamName, noticesName} {
		if _, err := t.client.Stream(name).Info(ctx); err == nil {
			return fmt.Errorf("the store already has a stream named %s; the tour needs a store without it", name)
		}
	}
	if _, err := t.client.EnsureStream(ctx, t.quakes.Name(), &rheo.StreamConfig{Partitions: 4}); err != nil {
		return err
	}
	where := "It is one directory, which is gone when the tour ends. To keep it and try the\n" +
		"commands yourself: rheo demo --store file:./quakes"
	if !t.temporary {
		where = "The store stays when the tour ends, so that you can try the commands."
	}
	fmt.Fprintln(t.Stdout, "Rheo: event streams and consumer groups, inside your process. No server.")
	t.printTitle("A store")
	t.printText("%s", where)
	t.printCommand("export RHEO_STORE="+t.Store.ShownURL, "client := rheo.New("+t.Store.Code+", nil)")
	return nil
}

func (t *tour) fillStream(ctx context.Context) error {
	t.printTitle("A stream of events")
	t.printText("A stream is a log: events are added at its end, and never change. This one\n" +
		"gets a real week of earthquakes (February 2018; source: U.S. Geological\n" +
		"Survey, public domain). It has 4 partitions. The key, here the seismic\n" +
		"network, decides which partition stores an event.")
	t.printCommand("rheo stream create quakes --partitions 4\n"+
		"rheo append quakes quakes.ndjson --id id --key properties.net \\\n"+
		"         --type properties.type --time properties.time",
		`quakes.Append(ctx, events...)`)
	events, err := readQuakes()
	if err != nil {
		return err
	}
	began := time.Now()
	last, err := t.appendEvents(ctx, events)
	if err != nil {
		return err
	}
	elapsed := time.Since(began)
	appended := countEvents(last)
	t.printResult("%s appended in %s, each one on disk.\nThe partitions hold %s.", countOf(appended, "event"), formatElapsed(elapsed),
		strings.Trim(strings.ReplaceAll(fmt.Sprint(last), " ", ", "), "[]"))
	if last, err = t.appendEvents(ctx, events); err != nil {
		return err
	}
	again := countEvents(last) - appended
	t.printResult("The same file again, as after a lost connection: %s appended, %s known by\n"+
		"their IDs. With IDs, you can always repeat an append.", formatNumber(again), formatNumber(int64(len(events))-again))
	return nil
}

// appendEvents appends the events, and returns the last sequence of each partition.
func (t *tour) appendEvents(ctx context.Context, events []rheo.Event) ([]int64, error) {
	const batchSize = 100
	for batch := range slices.Chunk(events, batchSize) {
		if _, err := t.quakes.Append(ctx, batch...); err != nil {
			return nil, err
		}
	}
	info, err := t.quakes.Info(ctx)
	return info.Last, err
}

// countEvents sums the partitions' last sequences, which equals the number of events because sequences have no gaps.
func countEvents(lastSequences []int64) (total int64) {
	for _, n := range lastSequences {
		total += n
	}
	return total
}

func (t *tour) readTwice(ctx context.Context) error {
	t.printTitle("Two readers, each at its own pace")
	t.printText("A group is a reader whose progress is saved in the store: which events it\n" +
		"has finished, which are in flight, and which have failed. Groups do not\n" +
		"affect each other. \"archive\" copies everything; \"alarms\" will look for\n" +
		"strong earthquakes.")
	t.printCommand("rheo group create quakes archive\n"+
		fmt.Sprintf("rheo group create quakes alarms --max-attempts %d --min-retry-delay %v\n", maxAttempts, minRetryDelay)+
		"rheo consume quakes archive --until-empty",
		"rheo.NewConsumer(archive, handler, nil).Run(ctx)")
	if _, err := t.quakes.EnsureGroup(ctx, t.archive.Name(), nil); err != nil {
		return err
	}
	config := rheo.GroupConfig{MaxAttempts: maxAttempts, MinRetryDelay: minRetryDelay}
	if _, err := t.quakes.EnsureGroup(ctx, t.alarms.Name(), &config); err != nil {
		return err
	}
	var handled atomic.Int64
	elapsed, err := t.consumeAll(ctx, t.archive, func(context.Context, *rheo.Delivery) error {
		handled.Add(1)
		return nil
	})
	if err != nil {
		return err
	}
	unfinished, err := t.countUnfinished(ctx, t.archive, t.alarms)
	if err != nil {
		return err
	}
	t.printResult("archive handled %s in %s and has %s left.\nalarms has %s left.", countOf(handled.Load(), "event"),
		formatElapsed(elapsed), formatNumber(unfinished[0]), formatNumber(unfinished[1]))
	return nil
}
