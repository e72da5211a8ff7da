package cli

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

func TestBenchWithProcesses(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := &shellOf{t: t, store: "sqlite:" + filepath.Join(t.TempDir(), "bench.db")}
	flags := []string{"bench", "--processes", "4", "--handler-time", "1ms", "--events", "30", "--time", "1h"}
	var report benchReport
	s.json(&report, flags...)
	var rows []string
	for _, r := range report.Results {
		rows = append(rows, fmt.Sprint(r.Operation, " ", r.Processes))
		if r.Events < 30 || r.SpeedUp <= 0 || (r.HandlersBusy != nil) != (r.Operation == "consume") {
			t.Errorf("%+v", r)
		}
	}
	if got, want := strings.Join(rows, ", "), "append 1, append 2, append 4, consume 1, consume 2, consume 4"; got != want {
		t.Errorf("rows %s, want %s", got, want)
	}
	text := s.ok(flags...)
	contains(t, text, "SPEED-UP", "Appends: more processes", "Consumers: more processes")
	for line := range strings.Lines(text) {
		if len(line) > 81 {
			t.Errorf("this line has more than 80 columns: %s", line)
		}
	}
	if left := s.ok("stream", "list", "--json"); left != "" {
		t.Errorf("streams are left: %s", left)
	}
}

func TestBenchRefusesWhatNoFleetCanMeasure(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, c := range []struct{ store, flags, says string }{
		{"memory:", "--processes 2", "belong to one process"},
		{"sqlite:unused.db", "--handler-time 1s", "needs --processes"},
		{"sqlite:unused.db", "--processes 2 --handler-time 1s --time 1s", "at least twice"},
	} {
		r := (&shellOf{t: t, store: c.store}).run(append([]string{"bench"}, strings.Fields(c.flags)...)...)
		if r.code != exitUsage || !strings.Contains(r.stderr, c.says) {
			t.Errorf("%s: %+v", c.flags, r)
		}
	}
}

func TestJudgeFleet(t *testing.T) {
	t.Parallel()
	row := func(processes int, rate float64) benchResult {
		return benchResult{Processes: processes, Events: int64(rate), EventsPerSecond: rate}
	}
	contains(t, judgeFleet([]benchResult{row(10, 100), row(20, 105), row(10, 1000), row(20, 1900)}),
		"Appends: more processes do not help. 20 do 1.1 times the work of 10.", "Consumers: more processes help. 20 do 1.9", "--partitions")
	contains(t, judgeFleet([]benchResult{row(1, 100), row(5, 250), row(1, 0), row(5, 0)}), "Appends: more processes help a little.", "raise --time")
}
