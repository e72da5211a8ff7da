package storeparts_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

func TestReleaseIsRepeated(t *testing.T) {
	for name, c := range map[string]struct {
		reachedAt, storedAt int // the number of a fetch
		want                []int
	}{
		"stored":          {want: []int{1}},
		"after an outage": {reachedAt: 3, want: []int{1, 2, 3}},
		"stored late":     {storedAt: 5, want: []int{1, 2, 4, 8}},
		"never stored":    {storedAt: 5000, want: []int{1, 2, 4, 8, 16, 32, 64, 128, 256, 512}},
	} {
		var unreturned storeparts.UnreturnedLeases
		unreturned.AddUnsettled(make([]store.Settlement, 1))
		var tries []int
		for fetch := 1; fetch < 2000; fetch++ {
			err := unreturned.Release(t.Context(), func(context.Context, []store.Settlement) ([]error, error) {
				tries = append(tries, fetch)
				switch {
				case fetch < c.reachedAt:
					return nil, rheo.ErrUnavailable
				case fetch < c.storedAt:
					return []error{rheo.ErrStaleLease}, nil
				}
				return []error{nil}, nil
			})
			if (err != nil) != (fetch < c.reachedAt) {
				t.Errorf("%s: before fetch %d, Release returned %v", name, fetch, err)
			}
		}
		if !slices.Equal(tries, c.want) {
			t.Errorf("%s: it has tried before the fetches %v, want %v", name, tries, c.want)
		}
	}
}

// Conflicts are common between processes, so a failed fetch that stored nothing must not cost a read after each one.
func TestReleaseNowSkipsOldFailures(t *testing.T) {
	t.Parallel()
	var unreturned storeparts.UnreturnedLeases
	reads := 0
	unreturned.Add(func(context.Context) ([]store.Lease, error) {
		reads++
		return nil, nil
	})
	for range 1000 {
		err := errors.Join(unreturned.Release(t.Context(), nil), unreturned.ReleaseNow(t.Context(), nil))
		if err != nil {
			t.Fatal(err)
		}
	}
	if reads != 10+8 {
		t.Errorf("%d reads, want 10 with backoff and 8 without", reads)
	}
}
