package skipped_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// deploys runs one version of a program after the other, each until it has drained the group.
type deploys struct {
	t     *testing.T
	store rheo.Store
	group *rheo.Group
	log   bytes.Buffer // of the last start
}

func simulateDeploys(t *testing.T, play func(d *deploys)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { play(&deploys{t: t, store: memstore.New(nil)}) })
}

// must takes the results of a call, and fails the test on its error.
func (d *deploys) must(_ any, err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

// deploy sets the filter as an operator, who alone can remove types, and starts a version that
// publishes an event for each ID. The ID's first letter is the event's type.
func (d *deploys) deploy(types, ids string) (handled string) {
	d.t.Helper()
	time.Sleep(time.Minute)
	d.log.Reset()
	options := rheo.Options{Logger: slog.New(slog.NewTextHandler(&d.log, nil)), IsOperator: true}
	stream, err := rheo.New(d.store, &options).EnsureStream(d.t.Context(), "orders", nil)
	d.must(stream, err)
	config := rheo.GroupConfig{Filter: rheo.Filter{Types: strings.Fields(types)}, Ordering: rheo.OrderingPartition}
	d.group, err = stream.EnsureGroup(d.t.Context(), "billing", &config)
	d.must(d.group, err)
	return d.publish(ids)
}

func (d *deploys) publish(ids string) (handled string) {
	d.t.Helper()
	for id := range strings.FieldsSeq(ids) {
		d.must(d.group.Stream().Append(d.t.Context(), rheo.Event{ID: id, Type: id[:1]}))
	}
	var list []string
	handler := func(_ context.Context, delivery *rheo.Delivery) error {
		list = append(list, delivery.ID)
		return nil
	}
	d.must(rheo.NewConsumer(d.group, handler, nil).Drain(d.t.Context()))
	return strings.Join(list, " ")
}

// storeAsOldRelease replaces the filter's types without touching the history.
func (d *deploys) storeAsOldRelease(types ...string) {
	d.t.Helper()
	rewrite := func(document string) string {
		return regexp.MustCompile(`"filter":\{[^}]*\}`).ReplaceAllLiteralString(document, `"filter":`+string(rheo.JSON(rheo.Filter{Types: types})))
	}
	d.must(nil, d.store.EnsureGroup(changes.WithRewrite(d.t.Context(), rewrite), "orders", "billing", rheo.GroupConfig{}, []int64{0}))
}

func (d *deploys) listPeriods(want int) []rheo.SkippedPeriod {
	d.t.Helper()
	periods, err := d.group.SkippedPeriods(d.t.Context())
	if err != nil || len(periods) != want {
		d.t.Fatalf("the periods are %+v, %v; want %d", periods, err, want)
	}
	return periods
}

func (d *deploys) expectReplay(period *rheo.SkippedPeriod, want string) {
	d.t.Helper()
	d.must(d.group.ReplaySkipped(d.t.Context(), *period))
	got := d.publish("")
	if got != want {
		d.t.Errorf("the replay has delivered %q, want %q", got, want)
	}
}

func (d *deploys) expectWarning(want bool) {
	d.t.Helper()
	if strings.Contains(d.log.String(), "rheo replay orders billing --skipped") != want {
		d.t.Errorf("the log is:\n%s\nwant a warning: %v", &d.log, want)
	}
}

func (d *deploys) expectUnrecorded(period *rheo.SkippedPeriod) {
	d.t.Helper()
	_, err := d.group.ReplaySkipped(d.t.Context(), *period)
	if !slices.Equal(period.Unrecorded, []string{"b"}) || period.Events != 0 || !errors.Is(err, rheo.ErrNotFound) {
		d.t.Errorf("the period is %+v, and its replay returns %v", period, err)
	}
}

func TestOnlyReturnOfSkippedTypeIsLogged(t *testing.T) {
	simulateDeploys(t, func(d *deploys) {
		d.deploy("a", "a1 b1 c1")
		d.deploy("a b", "a2 b2 c2")
		d.expectWarning(false)
		d.deploy("a", "a3 c3")
		d.deploy("a b", "")
		d.expectWarning(false) // no event of the type was skipped
		d.deploy("a", "b4 c4")
		d.deploy("a c", "")
		d.expectWarning(false)
		d.deploy("a b c", "")
		d.expectWarning(true)
		d.deploy("a b c", "")
		d.expectWarning(false)
	})
}

func TestTypeThatIsLostAgainKeepsItsPeriod(t *testing.T) {
	simulateDeploys(t, func(d *deploys) {
		d.deploy("a b c", "")
		d.deploy("a", "b1 c1")
		d.deploy("a b c", "")
		d.deploy("a b", "c2")
		d.expectReplay(&d.listPeriods(1)[0], "b1")
		d.listPeriods(0)
		d.deploy("a b c", "")
		periods := d.listPeriods(2)
		d.expectReplay(&periods[0], "c2")
		d.expectReplay(&periods[1], "c1")
		d.listPeriods(0)
	})
}

func TestSeekMovesPeriods(t *testing.T) {
	simulateDeploys(t, func(d *deploys) {
		d.deploy("a b", "b1")
		d.deploy("a", "b2")
		d.deploy("a b", "b3")
		d.must(nil, d.group.Seek(d.t.Context(), rheo.Beginning))
		d.publish("")
		d.listPeriods(0)

		d.deploy("a", "b4")
		d.must(nil, d.group.Seek(d.t.Context(), "2"))
		d.publish("")
		d.deploy("a b", "")
		period := d.listPeriods(1)[0]
		if period.MayRepeat == 0 {
			t.Errorf("the period is %+v, but b3 was handled before the seek", period)
		}
		d.expectReplay(&period, "b3 b4")
	})
}

func TestPeriodLeavesOutWhatSeekHasSkipped(t *testing.T) {
	simulateDeploys(t, func(d *deploys) {
		d.deploy("a b", "")
		d.deploy("a", "b1")
		d.must(d.group.Stream().Append(d.t.Context(), rheo.Event{ID: "b2", Type: "b"}))
		d.must(nil, d.group.Seek(d.t.Context(), rheo.End))
		d.publish("b3")
		d.deploy("a b", "")
		d.expectReplay(&d.listPeriods(1)[0], "b1 b3")
	})
}

func TestManySeeksKeepWhatFilterHasSkipped(t *testing.T) {
	tier.Ordinary(t)
	simulateDeploys(t, func(d *deploys) {
		d.deploy("a b", "")
		d.deploy("a", "b1")
		d.must(nil, d.group.Seek(d.t.Context(), rheo.Beginning))
		for range 400 {
			d.must(d.group.Stream().Append(d.t.Context(), rheo.Event{Type: "a"}))
			d.must(nil, d.group.Seek(d.t.Context(), rheo.End))
		}
		d.deploy("a b", "")
		d.expectReplay(&d.listPeriods(1)[0], "b1")
	})
}

func TestSeekBackAndForthKeepsWhatFilterHasSkipped(t *testing.T) {
	simulateDeploys(t, func(d *deploys) {
		d.deploy("a b", "")
		d.deploy("a", "b1")
		d.must(nil, d.group.Seek(d.t.Context(), rheo.Beginning))
		d.must(nil, d.group.Seek(d.t.Context(), rheo.End))
		d.deploy("a b", "")
		d.expectReplay(&d.listPeriods(1)[0], "b1")
	})
}

func TestLongFilterHasRoomForRollbacks(t *testing.T) {
	simulateDeploys(t, func(d *deploys) {
		var others strings.Builder
		for i := range 200 {
			fmt.Fprintf(&others, " shop.order.something.happened.%d", i)
		}
		for _, id := range []string{"b1", "b2"} {
			d.deploy("b"+others.String(), "")
			d.deploy(others.String(), id)
		}
		d.deploy("b"+others.String(), "")
		d.expectWarning(true)
		d.expectReplay(&d.listPeriods(2)[1], "b1")
	})
}

func TestPeriodCountsOtherReplaysAsRepeats(t *testing.T) {
	simulateDeploys(t, func(d *deploys) {
		d.deploy("a b", "")
		d.deploy("a", "b1 b2")
		d.deploy("a b", "")
		d.must(d.group.Replay(d.t.Context(), rheo.Filter{IDs: []string{"b1"}}))
		period := d.listPeriods(1)[0]
		if period.Events != 2 || period.MayRepeat != 1 {
			t.Errorf("the period is %+v", period)
		}
	})
}

func TestPeriodThatOldReleaseBegins(t *testing.T) {
	simulateDeploys(t, func(d *deploys) {
		d.deploy("a b", "b1")
		d.storeAsOldRelease("a")
		d.publish("b2")
		d.deploy("a b", "")
		d.expectWarning(true)
		d.expectUnrecorded(&d.listPeriods(1)[0])
		d.must(d.group.Replay(d.t.Context(), rheo.Filter{IDs: []string{"b2"}}))
		d.listPeriods(0)
	})
}

func TestPeriodThatOldReleaseEnds(t *testing.T) {
	simulateDeploys(t, func(d *deploys) {
		d.deploy("a b", "b1")
		d.deploy("a", "b2")
		d.storeAsOldRelease("a", "b")
		d.deploy("a b", "b3")
		d.expectUnrecorded(&d.listPeriods(1)[0])
	})
}

func TestFullHistoryKeepsLatestPeriodAndLostTypes(t *testing.T) {
	simulateDeploys(t, func(d *deploys) {
		d.deploy("a b", "b1")
		d.deploy("a", "b2")
		for i := range 100 {
			d.deploy("a c", "")
			d.deploy("a", fmt.Sprint("c", i))
		}
		d.deploy("a c", "")
		info, err := d.group.Info(d.t.Context())
		if err != nil || len(info.History.Filters) > 9000 {
			t.Errorf("the history has %d bytes, %v", len(info.History.Filters), err)
		}
		periods, err := d.group.SkippedPeriods(d.t.Context())
		d.must(periods, err)
		d.expectReplay(&periods[0], "c99")

		d.deploy("a c d", "")
		d.expectWarning(false)
		d.deploy("a b c d", "")
		d.expectWarning(true)
		periods, err = d.group.SkippedPeriods(d.t.Context())
		d.must(periods, err)
		d.expectUnrecorded(&periods[0])
	})
}

// If a process dies right after it has stored a filter, the history lacks how far the group had read by then.
func TestInterruptedChangeOfFilterMissesNothing(t *testing.T) {
	simulateDeploys(t, func(d *deploys) {
		d.deploy("a b", "b1")
		d.deploy("a", "b2")
		ctx := changes.WithProgress(d.t.Context(), changes.Progress{Frontier: []int64{2}, Cursor: []int64{2}})
		d.must(nil, d.store.EnsureGroup(ctx, "orders", "billing", rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"a", "b"}}}, []int64{0}))
		d.group = rheo.New(d.store, nil).Stream("orders").Group("billing")
		d.publish("b3")
		d.deploy("a b", "b4")
		d.expectWarning(true)
		period := d.listPeriods(1)[0]
		if period.MayRepeat != 1 {
			t.Errorf("the period is %+v, but b3 was handled", period)
		}
		d.expectReplay(&period, "b2 b3")
	})
}
