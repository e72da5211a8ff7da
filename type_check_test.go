package rheo_test

import (
	"context"
	"encoding/json"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

func checkType[T any](tb testing.TB, eventType *rheo.Type[T], stream *rheo.Stream) rheo.TypeReport {
	tb.Helper()
	report, err := eventType.Check(tb.Context(), stream)
	if err != nil {
		tb.Fatal(err)
	}
	return report
}

func TestCheck(t *testing.T) {
	stream := streamWith(t, soldV1.New("", saleV1{1}), sold.New("", sale{}), rawEvent("other", `{"a":1}`))
	expectText(t, checkType(t, sold, stream), "events checked: 2, no problems")

	stream = streamWith(t,
		rawEvent("sold", `{"euros":-1,"note":""}`), rawEvent("sold.v3", `{"total":1}`), rawEvent("sold.v3", `{"total":2,"cents":2}`),
		rawEvent("sold.v2", "null"), rawEvent("sold.v2", "null"))
	waiting := rheo.ScheduledEvent{At: time.Now().Add(time.Hour), Event: rheo.Event{ID: "waits", Type: "sold.v2", Payload: []byte(`{"tax":1}`)}}
	if _, err := stream.Schedule(t.Context(), waiting); err != nil {
		t.Fatal(err)
	}
	report := checkType(t, sold, stream)
	expectText(t, report, `events checked: 6
sold.v2 cannot be decoded: the payload is null (count 2, for example "e4")
sold cannot be decoded: upgrade from "sold": negative (count 1, for example "e1")
sold.v3 loses the field "total" (count 2, for example "e2")
sold.v2 loses the field "tax" (count 1, for example "waits")
sold loses the field "note" (count 1, for example "e1")`)
	expectText(t, string(report.Dropped[0].Example.Payload), `{"total":1}`)

	panics := rheo.NewType("new", rheo.Upgrade(soldV1, func(saleV1) (sale, error) { panic("oh") }))
	expectText(t, checkType(t, panics, stream).Undecodable[0].Reason, "panic: oh")
}

func TestCheckFindsExactlyTheDroppedFields(t *testing.T) {
	type item struct {
		Price int `json:"price,omitempty"`
	}
	type cart struct {
		sale
		Name    string
		At      time.Time       `json:"at,omitzero"`
		Items   []item          `json:"items,omitempty"`
		ByName  map[string]item `json:"by_name,omitempty"`
		Gift    *item           `json:"gift,omitempty"`
		Raw     json.RawMessage `json:"raw,omitempty"`
		Any     any             `json:"any,omitempty"`
		Skipped string          `json:"-"`
	}
	for payload, want := range map[string]string{
		`{"cents":12345678901234567,"name":"other case"}`:                                      "[]",
		`{"at":"0001-01-01T00:00:00Z","items":[],"gift":null,"any":null}`:                      "[]",
		`{"raw":{"a":{"b":1}},"any":{"a":[{"b":1}]},"by_name":{"a":{"price":0}}}`:              "[]",
		`{"Skipped":"a","zero":0,"a.b":{"c":1}}`:                                               `[Skipped a\.b zero]`,
		`{"items":[{"price":1},{"cost":1},{"cost":2}],"by_name":{"a":{"cost":1}}}`:             "[by_name.a.cost items.*.cost]",
		`{"GIFT":{"PRICE":1,"cost":1},"ITEMS":[{"price":0,"size":{"w":1}}],"ANY":{"a":false}}`: "[GIFT.cost ITEMS.*.size]",
	} {
		report := checkType(t, rheo.NewType[cart]("cart"), streamWith(t, rawEvent("cart", payload), rawEvent("cart", payload)))
		var fields []string
		for _, p := range report.Dropped {
			fields = append(fields, p.Field)
			expectText(t, p.Count, "2")
		}
		expectText(t, fmt.Sprint(payload, fields, len(report.Undecodable)), fmt.Sprint(payload, want, " 0"))
	}
}

// generatedLog is a store whose events are made when they are read, so they need no memory. Each has a problem of its own.
type generatedLog struct {
	rheo.Store
	events     int64
	beforePage func()
}

func (l generatedLog) Streams(context.Context, ...string) ([]rheo.StreamInfo, error) {
	return []rheo.StreamInfo{{First: []int64{1}, Last: []int64{l.events}}}, nil
}

func (l generatedLog) Query(_ context.Context, r store.QueryRequest) (page []rheo.Event, more bool, err error) {
	l.beforePage()
	last := min(l.events, r.AfterSequence+int64(r.Limit))
	for sequence := r.AfterSequence + 1; sequence <= last; sequence++ {
		page = append(page, rheo.Event{Type: "sold", Sequence: sequence, Payload: fmt.Appendf(nil, `{"euros":1,"field%d":1}`, sequence)})
	}
	return page, last < l.events, nil
}

func TestCheckListsAtMostAHundredProblems(t *testing.T) {
	report := checkType(t, sold, rheo.New(generatedLog{events: 1200, beforePage: func() {}}, nil).Stream("sales"))
	last := report.Dropped[len(report.Dropped)-1]
	expectText(t, fmt.Sprint(report.Events, len(report.Dropped), last.Count), "1200 101 1100")
	if text := report.String(); !strings.HasSuffix(text, `further problems (count 1100, for example "")`) {
		t.Errorf("the report is %s", text)
	}
}

// It must not run in parallel, because it measures the heap of the process.
func TestCheckNeedsConstantMemory(t *testing.T) {
	tier.NoRace(t)
	var heaps []int64
	log := generatedLog{events: 30_000, beforePage: func() {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		heaps = append(heaps, int64(stats.HeapAlloc))
	}}
	checkType(t, sold, rheo.New(log, nil).Stream("sales"))
	if growth := heaps[len(heaps)-1] - heaps[len(heaps)/2]; growth > 256<<10 {
		t.Errorf("the heap has grown by %d bytes during the second half", growth)
	}
}

// BenchmarkCheck checks b.N events, and reports the largest heap. Run it with -benchtime 1000000x.
func TestCheckFindsChangedValues(t *testing.T) {
	t.Parallel()
	type payload struct {
		ID     any
		Price  float32
		Weight float64
		Count  int64 `json:",string"`
		Sizes  [2]int
		At     time.Time
		Items  []struct{ ID float64 }
	}
	const rounded = "the number is rounded or differs"
	for stored, want := range map[string]string{
		`{"ID":12,"Price":1.50,"Weight":0.10000000000000001,"Count":"7","Sizes":[1,2],"At":"2026-01-01T00:00:00.100+00:00"}`: "",
		`{"Price":null,"Items":[]}`:           "",
		`{"id":123456789012345678}`:           `"id": ` + rounded,
		`{"ID":9007199254740993}`:             `"ID": ` + rounded,
		`{"Price":1234567.89}`:                `"Price": ` + rounded,
		`{"Items":[{"ID":9007199254740993}]}`: `"Items.*.ID": ` + rounded,
		`{"Sizes":[1,2,3]}`:                   `"Sizes": the list is truncated`,
		`{"Sizes":[1]}`:                       `"Sizes": the list gets more elements`,
	} {
		report := checkType(t, rheo.NewType[payload]("t"), streamWith(t, rawEvent("t", stored)))
		if report.OK() != (want == "") || len(report.Changed) > 1 || !strings.Contains(report.String(), want) {
			t.Errorf("for %s, the report is: %s", stored, report)
		}
	}
}

func BenchmarkCheck(b *testing.B) {
	var stats runtime.MemStats
	var largest uint64
	log := generatedLog{events: int64(b.N), beforePage: func() {
		runtime.ReadMemStats(&stats)
		largest = max(largest, stats.HeapAlloc)
	}}
	checkType(b, sold, rheo.New(log, nil).Stream("sales"))
	b.ReportMetric(float64(largest)/(1<<20), "heap-MiB")
}
