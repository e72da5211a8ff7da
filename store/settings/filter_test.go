package settings

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/rheo-go/rheo"
)

// An earlier release records no origin of the filter, only its last change.
func TestFilterOfAnEarlierRelease(t *testing.T) {
	t.Parallel()
	const change = `,"last_change":{"time":"2026-01-01T00:00:00Z","settings":[{"name":"Filter"}`
	for rest, isWidened := range map[string]bool{
		``:                                true,
		change + `,{"name":"Revision"}]}`: true,
		change + `]}`:                     false,
		change + `]},"filter_origin":{"widened_at":"2025-01-01T00:00:00Z"}`: false,
	} {
		stored, err := DecodeGroup(`{"filter":{"types":["a"]},"revision":1` + rest + `}`)
		if err != nil {
			t.Fatal(err)
		}
		edited, err := EnsureGroup(t.Context(), rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"a", "b"}}, Revision: 1})(stored)
		if err != nil || len(edited.Filter.Types) == 2 != isWidened {
			t.Errorf("%s has become %s, %v", stored.Document(), edited.Document(), err)
		}
	}
}

func TestWhichFiltersAreUnited(t *testing.T) {
	t.Parallel()
	const all = `{"where":[{"field":"sequence","op":">","value":0}]}`
	for _, c := range []struct {
		stored, wanted string
		revision       int
		want           string
	}{
		{`{"keys":["k"],"types":["a"]}`, `{"keys":["k"],"types":["b"]}`, 2, `{"keys":["k"],"types":["a","b"]}`},
		{`{"types":["a"]}`, `{"types":["a","b"]}`, 1, `{"types":["a"]}`},
		{`{"types":["a"]}`, `{"keys":["k"],"types":["b"]}`, 2, `{"types":["a","b"]}`},
		{`{"types":["a"]}`, all, 2, all},
		{all, `{"types":["a"]}`, 2, all},
		{`{"keys":["k"]}`, `{"keys":["k","l"]}`, 2, `{"keys":["k","l"]}`},
		{`{"keys":["k"]}`, `{"keys":["k","l"]}`, 1, `{"keys":["k"]}`},
		{`{"keys":["k"],"types":["a"]}`, `{"keys":["l"],"types":["b"]}`, 2, `{"keys":["k"],"types":["a"]}`},
	} {
		stored, err := DecodeGroup(`{"revision":2,"filter":` + c.stored + `}`)
		wanted, wantedErr := DecodeGroup(`{"filter":` + c.wanted + `}`)
		want, wantErr := DecodeGroup(`{"filter":` + c.want + `}`)
		if err := errors.Join(err, wantedErr, wantErr); err != nil {
			t.Fatal(err)
		}
		edited, err := EnsureGroup(t.Context(), rheo.GroupConfig{Filter: wanted.Filter, Revision: c.revision})(stored)
		if err != nil || !reflect.DeepEqual(edited.Filter, want.Filter) {
			t.Errorf("%+v: got %s, %v", c, edited.Document(), err)
		}
	}
}

// An earlier release keeps the record that the filter was not narrowed, whatever it does to the settings.
func TestRevisionOfAnEarlierReleaseCountsAsNarrowing(t *testing.T) {
	t.Parallel()
	ensure := func(g Group, revision int, types ...string) Group {
		t.Helper()
		edited, err := EnsureGroup(t.Context(), rheo.GroupConfig{Filter: rheo.Filter{Types: types}, Revision: revision})(g)
		if err != nil {
			t.Fatal(err)
		}
		return edited
	}
	raised := ensure(ensure(Group{}, 1, "a", "b"), 2, "a", "b")
	for name, c := range map[string]struct {
		change    func(*rheo.GroupConfig)
		isWidened bool
	}{
		"another setting": {func(c *rheo.GroupConfig) { c.MaxAttempts = 3 }, true},
		"a revision":      {func(c *rheo.GroupConfig) { c.Revision = 3 }, false},
		"a filter":        {func(c *rheo.GroupConfig) { c.Filter.Types = []string{"a"} }, false},
	} {
		changed := raised
		c.change(&changed.GroupConfig)
		for _, stored := range []Group{changed, ensure(changed, 4, changed.Filter.Types...)} {
			edited := ensure(stored, 1, "a", "b", "c")
			if slices.Contains(edited.Filter.Types, "c") != c.isWidened {
				t.Errorf("after an earlier release has stored %s, revision 1 leaves %s", name, edited.Document())
			}
		}
	}
}
