package rheocopy_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/rates/ratestate"
	"github.com/rheo-go/rheo/internal/rates/semaphore"
	"github.com/rheo-go/rheo/internal/wrapped"
	"github.com/rheo-go/rheo/rheocopy"
	"github.com/rheo-go/rheo/store"
)

// wrapper has the optional abilities of a store only through Unwrap.
type wrapper struct{ rheo.Store }

func (w wrapper) Unwrap() rheo.Store { return w.Store }

func TestCopyKeepsRatesAndPausedKeys(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	from := newSource(t, rheo.StreamConfig{})
	to := newWorld()
	rate := rheo.Rate{Events: 10, Per: time.Second}
	source := must(from.stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{RatePerKey: rate}))
	from.appendKeys(ctx, "ann", "bob")
	check(source.PauseKey(ctx, "ann", "unpaid", time.Time{}))
	check(source.PauseKey(ctx, "bob", "moves", time.Now().Add(time.Hour)))
	must(rheocopy.Copy(ctx, wrapper{from}, wrapper{to}, "s", nil))

	target := to.stream.Group("g")
	if got := must(target.Info(ctx)).Config.RatePerKey; got != rate {
		t.Errorf("the target has the rate %v", got)
	}
	must(to.stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{RatePerKey: rheo.Rate{Events: -1}})) // the pauses must not depend on it
	if got, want := must(target.Limits(ctx, 10)), must(source.Limits(ctx, 10)); len(want) != 2 || !slices.Equal(got, want) {
		t.Errorf("the target has the limits %+v, want %+v", got, want)
	}
}

func TestCopyKeepsMaxConcurrentWithoutItsPlaces(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	from := newSource(t, rheo.StreamConfig{})
	to := newWorld()
	recordsOf := func(s rheo.Store) ratestate.Records {
		keeper, _ := wrapped.As[store.LimitKeeper](s)
		return ratestate.Records{Keeper: keeper, Group: store.LimitGroup{Stream: "s", Group: "g"}}
	}
	source := must(from.stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{MaxConcurrent: 5}))
	check(source.PauseKey(ctx, "ann", "unpaid", time.Time{}))
	table := must(recordsOf(from).ReadPlaces(ctx))
	table.Holders = []semaphore.Holder{{ID: "killed", Places: 5, Expires: table.Now.Add(time.Hour)}}
	must(recordsOf(from).SwapPlaces(ctx, table))
	must(rheocopy.Copy(ctx, from, to, "s", nil))

	limit := must(to.stream.Group("g").Info(ctx)).Config.MaxConcurrent
	holders := must(recordsOf(to).ReadPlaces(ctx)).Holders
	if limit != 5 || len(holders) > 0 {
		t.Errorf("the target has the limit %d, and the holders %+v", limit, holders)
	}
}
