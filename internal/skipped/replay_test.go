package skipped_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// appendTo is like publish for one partition, but leaves the events waiting.
func (d *deploys) appendTo(partition int, ids string) {
	d.t.Helper()
	for id := range strings.FieldsSeq(ids) {
		d.must(d.group.Stream().AppendTo(d.t.Context(), partition, rheo.Event{ID: id, Type: id[:1]}))
	}
}

func TestEachPartitionHasItsOwnPeriod(t *testing.T) {
	t.Parallel()
	for name, inFirst := range map[string]string{"the first is behind": "", "the first is ahead": "a1 a2 a3 a4 a5 a6"} {
		t.Run(name, func(t *testing.T) {
			simulateDeploys(t, func(d *deploys) {
				d.must(rheo.New(d.store, nil).EnsureStream(d.t.Context(), "orders", &rheo.StreamConfig{Partitions: 2}))
				d.deploy("a", "")
				d.appendTo(0, inFirst)
				for _, step := range []struct{ ids, nextTypes string }{{"b1", "a b"}, {"b2", "a"}, {"b3", "a"}} {
					d.appendTo(1, step.ids)
					d.publish("")
					d.deploy(step.nextTypes, "")
				}
				d.appendTo(1, "b4")
				d.must(nil, d.group.Seek(d.t.Context(), rheo.End))
				d.appendTo(1, "b5")
				d.publish("")
				d.deploy("a b", "")
				d.expectReplay(&d.listPeriods(1)[0], "b3 b5")
			})
		})
	}
}

func TestTypesThatReturnTogetherKeepTheirOwnBeginnings(t *testing.T) {
	t.Parallel()
	for lostLast, want := range map[string]string{"b": "c1 b2 c2", "c": "b1 b2 c2"} {
		t.Run(lostLast, func(t *testing.T) {
			simulateDeploys(t, func(d *deploys) {
				d.deploy("a b c", "")
				d.deploy("a "+lostLast, "b1 c1")
				d.deploy("a", "b2 c2")
				d.deploy("a b c", "")
				d.expectReplay(&d.listPeriods(1)[0], want)
			})
		})
	}
}

func TestPeriodHasTypesThatNoFilterNames(t *testing.T) {
	simulateDeploys(t, func(d *deploys) {
		selectAll := func() {
			everything := rheo.Filter{Where: []rheo.Condition{{Field: "sequence", Op: ">", Value: 0}}}
			d.must(d.group.Stream().EnsureGroup(d.t.Context(), "billing", &rheo.GroupConfig{Filter: everything, Ordering: rheo.OrderingPartition}))
		}
		d.deploy("a", "")
		selectAll()
		d.deploy("a", "a1 b1 c1")
		selectAll()
		d.expectReplay(&d.listPeriods(1)[0], "b1 c1")
	})
}

func TestPeriodOfDeletedGroupIsNotReplayed(t *testing.T) {
	simulateDeploys(t, func(d *deploys) {
		rollBack := func(ids string) rheo.SkippedPeriod {
			d.deploy("a b", "")
			d.deploy("a", ids)
			d.deploy("a b", "")
			return d.listPeriods(1)[0]
		}
		old := rollBack("b1")
		d.must(nil, d.group.Delete(d.t.Context()))
		rollBack("b2")
		_, err := d.group.ReplaySkipped(d.t.Context(), old)
		if !errors.Is(err, rheo.ErrNotFound) {
			t.Errorf("the replay returns %v", err)
		}
	})
}

// unreadableStore refuses to search its log.
type unreadableStore struct{ *memstore.Store }

func (unreadableStore) Query(context.Context, store.QueryRequest) ([]rheo.Event, bool, error) {
	return nil, false, rheo.ErrRefused
}

func TestFailedReplayKeepsItsPeriod(t *testing.T) {
	simulateDeploys(t, func(d *deploys) {
		d.deploy("a b", "")
		d.deploy("a", "b1")
		d.deploy("a b", "")
		failing := rheo.New(unreadableStore{d.store.(*memstore.Store)}, nil).Stream("orders").Group("billing")
		_, err := failing.ReplaySkipped(d.t.Context(), d.listPeriods(1)[0])
		if !errors.Is(err, rheo.ErrRefused) {
			t.Errorf("the replay returns %v", err)
		}
		d.expectReplay(&d.listPeriods(1)[0], "b1")
	})
}
