package demo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
)

// This chapter of the tour gives the same four events to an unordered group and to a group with order per key.

func (t *tour) compareOrderings(ctx context.Context) error {
	t.printTitle("Order per key")
	t.printText("A group handles each key's events in order, unless you turn that off.\n" +
		"Suppose that Taiwan and then Alaska each get a warning and an all-clear,\n" +
		"with the region as the key. Taiwan's warning fails at first, and is retried.")
	t.printCommand("rheo stream create notices\nrheo group create notices unordered --ordering none\nrheo group create notices ordered",
		"&rheo.GroupConfig{Ordering: rheo.OrderingNone}")
	notices, err := t.client.EnsureStream(ctx, noticesName, nil)
	if err != nil {
		return err
	}
	for _, region := range []string{"Taiwan", "Alaska"} {
		if _, err := notices.Append(ctx, rheo.Event{Key: region, Type: "warning"}, rheo.Event{Key: region, Type: "all-clear"}); err != nil {
			return err
		}
	}
	unordered, err := sendNotices(ctx, notices, "unordered", rheo.OrderingNone)
	if err != nil {
		return err
	}
	t.printResult("Without ordering, Taiwan's all-clear overtakes its warning:\n%s", strings.Join(unordered, ", "))
	ordered, err := sendNotices(ctx, notices, "ordered", rheo.OrderingKey)
	if err != nil {
		return err
	}
	t.printResult("With order per key, the all-clear waits, and Alaska isn't held up:\n%s", strings.Join(ordered, ", "))
	return nil
}

// sendNotices handles the notices with a new group, and returns them in the order in which they succeeded. It runs one
// handler at a time and fails Taiwan's warning until Alaska is done, so that the order doesn't depend on timing.
func sendNotices(ctx context.Context, notices *rheo.Stream, name string, ordering rheo.Ordering) ([]string, error) {
	group, err := notices.EnsureGroup(ctx, name, &rheo.GroupConfig{Ordering: ordering, MinRetryDelay: minRetryDelay})
	if err != nil {
		return nil, err
	}
	var sent []string
	send := func(_ context.Context, d *rheo.Delivery) error {
		notice := fmt.Sprintf("%s %s", d.Key, d.Type)
		if notice == "Taiwan warning" && !slices.Contains(sent, "Alaska all-clear") {
			return errors.New("the line is busy")
		}
		sent = append(sent, notice)
		return nil
	}
	err = runUntilFinished(ctx, group, send, &rheo.ConsumerOptions{Concurrency: 1, IgnoreOutages: true})
	return sent, err
}
