package rheo_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

var (
	bookedV1 = rheo.NewType[int]("booked")
	bookedV2 = rheo.NewType("booked.v2", rheo.Upgrade(bookedV1, keepNumber))
	bookedV3 = rheo.NewType("booked.v3", rheo.Upgrade(bookedV2, keepNumber))
	attended = rheo.NewType[int]("attended")
)

func keepNumber(n int) (int, error) { return n, nil }

func ignoreNumber(context.Context, *rheo.Delivery, int) error { return nil }

func TestFilterForListsEachVersionOnce(t *testing.T) {
	t.Parallel()
	filter := rheo.FilterFor(bookedV3.Handle(ignoreNumber), attended.Handle(ignoreNumber), bookedV2.Handle(ignoreNumber))
	if want := []string{"attended", "booked", "booked.v2", "booked.v3"}; !slices.Equal(filter.Types, want) {
		t.Errorf("the filter has the types %q, want %q", filter.Types, want)
	}
}

func TestFilterForSurvivesRestartOfOldVersion(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		added    rheo.TypeHandler
		revision int
		want     []string
	}{
		"new type":           {attended.Handle(ignoreNumber), 2, []string{"attended", "booked"}},
		"forgotten revision": {attended.Handle(ignoreNumber), 1, []string{"attended", "booked"}},
		"new version":        {bookedV3.Handle(ignoreNumber), 2, []string{"booked", "booked.v2"}},
		"other types":        {rheo.OtherTypes(rheo.HandleJSON(ignoreNumber)), 2, []string{"attended", "booked", "booked.v2"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := &rollout{t: t, store: memstore.New(nil)}
				oldConfig := rheo.GroupConfig{Filter: rheo.FilterFor(bookedV1.Handle(ignoreNumber)), Revision: 1}
				newConfig := rheo.GroupConfig{Filter: rheo.FilterFor(bookedV1.Handle(ignoreNumber), tt.added), Revision: tt.revision}
				r.ensure(oldConfig, rheo.Options{})
				deployed := r.ensure(newConfig, rheo.Options{})

				// The old version restarts, and is alone when the new events arrive.
				stopOld := r.start("consumer", r.ensure(oldConfig, rheo.Options{}), oldConfig.Filter)
				orders := rheo.New(r.store, nil).Stream("orders")
				r.must(orders.Append(t.Context(), attended.New("a", 1), bookedV1.New("b", 2), bookedV2.New("c", 3)))
				time.Sleep(time.Minute)
				stopOld()

				r.start("consumer", deployed, newConfig.Filter)
				r.await(deployed, time.Hour)
				var handled []string
				for _, event := range r.listHandled() {
					handled = append(handled, event.Type)
				}
				slices.Sort(handled)
				if !slices.Equal(handled, tt.want) {
					t.Errorf("handled %q, want %q", handled, tt.want)
				}
			})
		})
	}
}
