package filestore_test

import (
	"context"
	"log/slog"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/filestore"
)

// The group's position travels in the context, which doesn't cross the socket by itself.
func TestToolRecordsWhereFilterChanged(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	failOn := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	owner := filestore.New(dir, nil)
	defer owner.Close()
	_, err := owner.Streams(ctx) // opens the directory
	failOn(err)
	tool := filestore.Join(dir, nil)
	defer tool.Close()
	orders, err := rheo.New(tool, &rheo.Options{Logger: slog.New(slog.DiscardHandler), IsOperator: true}).EnsureStream(ctx, "orders", nil)
	failOn(err)
	for _, types := range [][]string{{"a", "b"}, {"a"}, {"a", "b"}} {
		group, err := orders.EnsureGroup(ctx, "g", &rheo.GroupConfig{Filter: rheo.Filter{Types: types}})
		failOn(err)
		_, err = orders.Append(ctx, rheo.Event{Type: "b"})
		failOn(err)
		_, err = rheo.NewConsumer(group, func(context.Context, *rheo.Delivery) error { return nil }, nil).Drain(ctx)
		failOn(err)
	}
	periods, err := orders.Group("g").SkippedPeriods(ctx)
	if err != nil || len(periods) != 1 || periods[0].Events != 1 {
		t.Errorf("the periods are %+v, %v; want one with one event", periods, err)
	}
}
