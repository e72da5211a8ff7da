package rheo_test

import (
	"errors"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

func TestMaxPerKeyAloneAfterSeek(t *testing.T) {
	t.Parallel()
	seekAndExpect := func(r *rollout, want error) {
		r.t.Helper()
		for range 2 {
			r.must(nil, r.group().Seek(r.t.Context(), rheo.Beginning))
		}
		_, err := r.group().Stream().EnsureGroup(r.t.Context(), "billing", &rheo.GroupConfig{MaxPerKey: 2})
		if !errors.Is(err, want) {
			r.t.Errorf("got %v, want %v", err, want)
		}
	}
	playRollouts(t, map[string]func(r *rollout){
		"is refused if the group has delivered events": func(r *rollout) {
			stop := r.startRoute(unfiltered, "a")
			r.publish("ann", "a")
			r.await(r.group(), time.Second)
			stop()
			seekAndExpect(r, rheo.ErrConflict)
		},
		"is accepted otherwise": func(r *rollout) {
			r.ensure(unfiltered, rheo.Options{})
			r.publish("ann", "a")
			seekAndExpect(r, nil)
		},
	})
}
