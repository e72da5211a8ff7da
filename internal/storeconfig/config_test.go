package storeconfig_test

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeconfig"
)

func TestMergeStreamConfig(t *testing.T) {
	t.Parallel()
	existing := &rheo.StreamConfig{Partitions: 4}
	for _, c := range []struct {
		existing *rheo.StreamConfig
		wanted   int
		want     int
		err      error
	}{
		{nil, 0, 1, nil},
		{nil, 3, 3, nil},
		{existing, 0, 4, nil},
		{existing, 4, 4, nil},
		{existing, 1, 4, rheo.ErrConflict},
	} {
		got, err := storeconfig.MergeStreamConfig(c.existing, rheo.StreamConfig{Partitions: c.wanted})
		if got.Partitions != c.want || !errors.Is(err, c.err) {
			t.Errorf("%v and %d partitions: got %+v, %v; want %d, %v", c.existing, c.wanted, got, err, c.want, c.err)
		}
	}
}

func TestLimitsOfStreams(t *testing.T) {
	t.Parallel()
	limited := rheo.StreamConfig{Partitions: 1, MaxAge: time.Hour, MaxEvents: 10, AbandonedAfter: time.Hour}
	for name, c := range map[string]struct{ wanted, want rheo.StreamConfig }{
		"stay if nothing is set": {rheo.StreamConfig{}, limited},
		"change one by one":      {rheo.StreamConfig{MaxEvents: 5}, rheo.StreamConfig{Partitions: 1, MaxAge: time.Hour, MaxEvents: 5, AbandonedAfter: time.Hour}},
		"end with -1":            {rheo.StreamConfig{MaxAge: -1, MaxEvents: -1, AbandonedAfter: -1}, rheo.StreamConfig{Partitions: 1}},
	} {
		if got, err := storeconfig.MergeStreamConfig(&limited, c.wanted); got != c.want || err != nil {
			t.Errorf("limits %s: got %+v, %v; want %+v", name, got, err, c.want)
		}
	}
}

func TestMergeGroupConfig(t *testing.T) {
	t.Parallel()
	defaults := rheo.GroupConfig{Ordering: rheo.OrderingKey, MaxAttempts: 25, MinRetryDelay: time.Second, MaxRetryDelay: time.Hour}
	full := rheo.GroupConfig{
		Start: rheo.End, Ordering: rheo.OrderingPartition, MaxAttempts: 3, MinRetryDelay: time.Minute, MaxRetryDelay: 2 * time.Minute,
	}
	long := defaults
	long.MinRetryDelay, long.MaxRetryDelay = 2*time.Hour, 2*time.Hour
	paid := rheo.Filter{Types: []string{"paid"}}
	changed := full
	changed.MaxAttempts, changed.MinRetryDelay, changed.Filter = -1, 1, paid
	for name, c := range map[string]struct {
		existing     *rheo.GroupConfig
		wanted, want rheo.GroupConfig
		err          error
	}{
		"a new group gets the defaults":                   {nil, rheo.GroupConfig{}, defaults, nil},
		"a new group gets what is set":                    {nil, full, full, nil},
		"the longest delay is not shorter than the first": {nil, rheo.GroupConfig{MinRetryDelay: 2 * time.Hour}, long, nil},
		"an existing group keeps its configuration":       {&full, rheo.GroupConfig{}, full, nil},
		"the same configuration is no change":             {&full, full, full, nil},
		"the start does not matter":                       {&full, rheo.GroupConfig{Start: "7"}, full, nil},
		"another ordering is a conflict":                  {&full, rheo.GroupConfig{Ordering: rheo.OrderingNone}, full, rheo.ErrConflict},
		"everything else can change":                      {&full, rheo.GroupConfig{MaxAttempts: -1, MinRetryDelay: 1, Filter: paid}, changed, nil},
		"a filter stays":                                  {&changed, rheo.GroupConfig{MaxRetryDelay: 2 * time.Minute}, changed, nil},
	} {
		got, err := storeconfig.MergeGroupConfig(c.existing, c.wanted)
		if !reflect.DeepEqual(got, c.want) || !errors.Is(err, c.err) {
			t.Errorf("%s: got %+v, %v; want %+v, %v", name, got, err, c.want, c.err)
		}
	}
}
