package rates

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/rheo-go/rheo/store"
)

const (
	millisecond = 1000
	second      = 1000 * millisecond
	begin       = 1_800_000_000 * second
)

func testSeed(t *testing.T) uint64 {
	t.Helper()
	seed, err := strconv.ParseUint(os.Getenv("RHEO_TEST_SEED"), 10, 64)
	if err != nil {
		seed = 1
	}
	t.Logf("RHEO_TEST_SEED=%d", seed)
	return seed
}

// world has processes that share the states of a group. Each reads, decides and writes in steps of its own, so their steps get mixed.
type world struct {
	rule   Rule
	random *rand.Rand
	keys   []string
	now    int64
	states map[string]State
	calls  map[string][]int64 // when events have gone, by key and for the whole group
}

// process always has events of all keys.
type process struct {
	nextStep int64
	question Question
	decision *Decision // to be written in the next steps
}

// takeStep makes one call to the store.
func (w *world) takeStep(p *process) {
	p.nextStep = w.now + 1 + w.random.Int64N(5*millisecond)
	d := p.decision
	switch {
	case d == nil:
		w.decide(p)
	case len(d.GroupChange) > 0:
		if !w.swap(Group, p.question.States[Group], d.GroupChange[Group]) {
			*p = process{nextStep: p.nextStep}
		}
		d.GroupChange = nil
	case len(d.KeyChanges) > 0:
		for i, batch := range p.question.Batches {
			if key := batch[0]; d.Counts[i] > 0 && !w.swap(key, p.question.States[key], d.KeyChanges[key]) {
				d.Counts[i] = 0
			}
		}
		d.KeyChanges = nil
	case w.now < d.At:
		p.nextStep = d.At
	default: // each batch begins at once, or as late as it may
		for i, batch := range p.question.Batches {
			gone := slices.Repeat([]int64{max(w.now, d.At+w.random.Int64N(2)*w.rule.Lateness().Microseconds())}, d.Counts[i])
			w.calls[batch[0]] = append(w.calls[batch[0]], gone...)
			w.calls[Group] = append(w.calls[Group], gone...)
		}
		*p = process{nextStep: p.nextStep}
	}
}

func (w *world) swap(key string, read, changed State) bool {
	if w.states[key] != read {
		return false
	}
	w.states[key] = changed
	return true
}

// decide reads the states. Like a consumer, a process fetches only if the group's time has come, and rests until a key may go.
func (w *world) decide(p *process) {
	q := &p.question
	q.States = maps.Clone(w.states)
	q.Now = w.now
	until := func(key string) int64 {
		state := w.states[key]
		return w.rule.Until(key, &state, w.now)
	}
	first := int64(Never)
	for _, i := range w.random.Perm(len(w.keys)) {
		q.Batches = append(q.Batches, slices.Repeat(w.keys[i:i+1], 1+w.random.IntN(100)))
		first = min(first, until(w.keys[i]))
	}
	if wait := max(first, until(Group)); wait > w.now {
		*p = process{nextStep: wait + w.random.Int64N(25*millisecond)}
		return
	}
	d := w.rule.Decide(q)
	p.decision = &d
}

// findPeak returns the largest number of the times within one period.
func findPeak(times []int64, period time.Duration) (peak int) {
	first := 0
	for last := range times {
		for times[last]-times[first] >= period.Microseconds() {
			first++
		}
		peak = max(peak, last-first+1)
	}
	return peak
}

func TestRandomProcessesKeepTheRates(t *testing.T) {
	t.Parallel()
	choices := []store.Rate{
		{},
		{Events: 1, Per: time.Hour},
		{Events: 100, Per: time.Minute},
		{Events: 3, Per: time.Second},
		{Events: 10, Per: time.Second},
		{Events: 333, Per: time.Second},
	}
	random := rand.New(rand.NewPCG(testSeed(t), 0))
	for _, rate := range choices {
		for _, perKey := range choices {
			if rule := (Rule{rate, perKey}); rule != (Rule{}) {
				for _, processes := range []int{1, 3, 20} {
					checkWorld(t, rule, processes, random)
				}
			}
		}
	}
}

func checkWorld(t *testing.T, rule Rule, count int, random *rand.Rand) {
	t.Helper()
	w := &world{rule: rule, random: random, now: begin, states: make(map[string]State), calls: make(map[string][]int64)}
	for i := range 1 + random.IntN(3) {
		w.keys = append(w.keys, fmt.Sprint("key-", i))
	}
	perSecond := func(rate store.Rate) float64 {
		if rate.Events == 0 {
			return 1e9
		}
		return float64(rate.Events) / rate.Per.Seconds()
	}
	allowed := min(perSecond(rule.Rate), perSecond(rule.PerKey)*float64(len(w.keys)))
	seconds := max(200/allowed, 10)
	processes := make([]process, count)
	for w.now < begin+int64(seconds*second) {
		p := &processes[0]
		for i := range processes {
			if processes[i].nextStep < p.nextStep {
				p = &processes[i]
			}
		}
		w.now = max(w.now, p.nextStep)
		if random.IntN(500) == 0 { // the process is killed, and another one starts
			*p = process{}
		}
		w.takeStep(p)
	}
	name := fmt.Sprintf("%+v with %d keys and %d processes", rule, len(w.keys), count)
	for key, times := range w.calls {
		rate := rule.rateOf(key)
		if rate.Events == 0 {
			continue
		}
		slices.Sort(times)
		if peak := findPeak(times, rate.Per); float64(peak) >= float64(rate.Events)+perSecond(rate)/4+1 {
			t.Errorf("%s: key %q has had %d events in one period", name, key, peak)
		}
	}
	if used := float64(len(w.calls[Group])) / (allowed * seconds); used < 0.9 {
		t.Errorf("%s: the backlog has used %.2f of the rate", name, used)
	}
}

func TestDecide(t *testing.T) {
	t.Parallel()
	tenPerSecond := store.Rate{Events: 10, Per: time.Second}
	tests := []struct {
		name   string
		rule   Rule
		states map[string]State
		want   []int // of the batches "a a b", "b" and one without a key
	}{
		{"nothing waits", Rule{}, nil, []int{3, 1, 1}},
		{"a throttled key stops its batch", Rule{}, map[string]State{"a": {ThrottledUntil: begin + 1}}, []int{0, 1, 1}},
		{"a throttle ends", Rule{}, map[string]State{"a": {ThrottledUntil: begin}}, []int{3, 1, 1}},
		{"a paused key ends a batch", Rule{}, map[string]State{"b": {PausedUntil: Never}}, []int{2, 0, 1}},
		{"a throttled group gets nothing", Rule{}, map[string]State{Group: {ThrottledUntil: begin + 1}}, []int{0, 0, 0}},
		{"each key gets its share", Rule{PerKey: tenPerSecond}, nil, []int{1, 1, 1}},
		{"the group gets its share", Rule{Rate: tenPerSecond}, nil, []int{1, 0, 0}},
		{"a key waits for its rate", Rule{PerKey: tenPerSecond}, map[string]State{"b": {Start: begin - 99*millisecond, Count: 1}}, []int{1, 0, 1}},
		{"a removed rate no longer counts", Rule{}, map[string]State{"b": {Start: begin, Count: 1}}, []int{3, 1, 1}},
		{"nobody reserves far ahead", Rule{Rate: tenPerSecond}, map[string]State{Group: {Start: begin + 3*second, Count: 1}}, []int{0, 0, 0}},
		{"a time from a lower rate no longer counts", Rule{Rate: tenPerSecond}, map[string]State{Group: {Start: begin + 3600*second, Count: 1}}, []int{1, 0, 0}},
	}
	for _, test := range tests {
		d := test.rule.Decide(&Question{Batches: [][]string{{"a", "a", "b"}, {"b"}, {Group}}, States: test.states, Now: begin})
		if !slices.Equal(d.Counts, test.want) {
			t.Errorf("%s: %v events may go, want %v", test.name, d.Counts, test.want)
		}
	}
}

// The store removes a state that has expired, so the rule must not depend on it.
func TestExpiredStateMeansTheSameAsNone(t *testing.T) {
	t.Parallel()
	rule := Rule{PerKey: store.Rate{Events: 100, Per: time.Minute}}
	state := rule.charge("a", State{}, 1, begin)
	now := state.Expires() + 1
	if got, want := rule.charge("a", state, 1, now), rule.charge("a", State{}, 1, now); got != want {
		t.Errorf("the state becomes %+v, but without the expired one %+v", got, want)
	}
}
