package settings

import (
	"errors"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
)

func ensureAs(t *testing.T, role string, g Group, wanted rheo.GroupConfig) Group {
	t.Helper()
	edited, err := EnsureGroup(changes.WithRole(t.Context(), role), wanted)(g)
	if err != nil {
		t.Fatal(err)
	}
	return edited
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
		{`{"types":["a"]}`, `{"types":["a","b"]}`, 1, `{"types":["a","b"]}`},
		{`{"types":["a"]}`, `{"keys":["k"],"types":["b"]}`, 2, `{"types":["a","b"]}`},
		{`{"types":["a"]}`, `{"keys":["k"],"types":["b"]}`, 3, `{"keys":["k"],"types":["a","b"]}`},
		{`{"types":["a"]}`, all, 2, all},
		{all, `{"types":["a"]}`, 2, all},
		{all, `{"types":["a"]}`, 3, `{"types":["a"]}`},
		{all, `{"types":["a"]}`, 0, `{"types":["a"]}`},
		{`{"keys":["k"]}`, `{"keys":["k","l"]}`, 2, `{"keys":["k","l"]}`},
		{`{"keys":["k"]}`, `{"keys":["k","l"]}`, 1, `{"keys":["k"]}`},
		{`{"keys":["k"],"types":["a"]}`, `{"keys":["l"],"types":["b"]}`, 2, `{"keys":["k"],"types":["a","b"]}`},
	} {
		stored, err := DecodeGroup(`{"revision":2,"filter":` + c.stored + `}`)
		wanted, wantedErr := DecodeGroup(`{"filter":` + c.wanted + `}`)
		want, wantErr := DecodeGroup(`{"filter":` + c.want + `}`)
		if err := errors.Join(err, wantedErr, wantErr); err != nil {
			t.Fatal(err)
		}
		edited := ensureAs(t, changes.Program, stored, rheo.GroupConfig{Filter: wanted.Filter, Revision: c.revision})
		if !reflect.DeepEqual(edited.Filter, want.Filter) {
			t.Errorf("%+v: got %s", c, edited.Document())
		}
	}
}

func TestKeysWidenUnlessNarrowedSince(t *testing.T) {
	t.Parallel()
	var g Group
	for i, step := range []struct {
		caller, keys string
		revision     int
		want         string
	}{
		{changes.Program, "k", 1, "k"},
		{changes.Program, "k", 2, "k"},
		{changes.Program, "k l", 1, "k l"},
		{changes.Program, "k", 3, "k"},
		{changes.Program, "k l", 2, "k"},
		{changes.Program, "k l", 3, "k l"},
		{changes.Operator, "l", 0, "l"},
		{changes.Program, "k l", 3, "l"},
		{changes.Program, "k l", 4, "k l"},
	} {
		g = ensureAs(t, step.caller, g, rheo.GroupConfig{Filter: rheo.Filter{Keys: strings.Fields(step.keys)}, Revision: step.revision})
		if !slices.Equal(g.Filter.Keys, strings.Fields(step.want)) {
			t.Fatalf("step %d, %+v: got %s", i, step, g.Document())
		}
	}
}

// Earlier releases have recorded an operator's removal only in the history.
func TestTypeStaysOutAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	withTypes := func(revision int, types ...string) rheo.GroupConfig {
		return rheo.GroupConfig{Filter: rheo.Filter{Types: types}, Revision: revision}
	}
	g, err := NewGroup(WithStart(t.Context(), []int64{0}), withTypes(1, "a", "b"))
	if err != nil {
		t.Fatal(err)
	}
	g = ensureAs(t, changes.Operator, g, withTypes(0, "a"))
	g.filterRecord = filterRecord{}
	for range 2 {
		g = ensureAs(t, changes.Program, g, withTypes(1, "a", "b", "c"))
		if !slices.Equal(g.Filter.Types, []string{"a", "c"}) {
			t.Errorf("got %s", g.Document())
		}
	}
}

// After any series of calls, the filter selects every type that a program has listed, unless an operator has removed
// the type and no program with a higher revision, or with none, has listed it since. Repeating a call changes nothing.
func TestRandomCallsKeepTheTypes(t *testing.T) {
	t.Parallel()
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		var g Group
		isListed := make(map[string]bool)
		removedAt := make(map[string]int)
		for step := range 20 {
			wanted := rheo.GroupConfig{Filter: rheo.FilterFor(), Revision: random.IntN(g.Revision + 2)}
			if random.IntN(5) > 0 {
				wanted.Filter = rheo.Filter{Types: strings.Split([]string{"a", "b", "ab", "bc", "cd", "abcd"}[random.IntN(6)], "")}
			}
			caller := changes.Program
			if random.IntN(5) == 0 {
				caller = changes.Operator
				wanted.Revision = 0
			}
			for name := range isListed {
				if caller == changes.Operator && len(wanted.Filter.Types) > 0 {
					delete(isListed, name)
					removedAt[name] = g.Revision
				}
			}
			for _, name := range wanted.Filter.Types {
				if wanted.Revision == 0 || wanted.Revision > removedAt[name] {
					isListed[name] = true
					delete(removedAt, name)
				}
			}

			g = ensureAs(t, caller, g, wanted)
			for _, name := range []string{"a", "b", "c", "d"} {
				if len(g.Filter.Types) > 0 && slices.Contains(g.Filter.Types, name) != isListed[name] {
					t.Fatalf("seed %d, step %d: after %+v by the %s, %q is wrong in %s", seed, step, wanted, caller, name, g.Document())
				}
			}
			again := ensureAs(t, caller, g, wanted)
			if again.Document() != g.Document() {
				t.Fatalf("seed %d, step %d: a restart has changed %s to %s", seed, step, g.Document(), again.Document())
			}
		}
	}
}
