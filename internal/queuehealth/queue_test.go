package queuehealth

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
	"github.com/rheo-go/rheo/jobs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var now = time.Date(2026, 5, 17, 9, 30, 0, 0, time.UTC)

// load describes a priority of a queue that has one process with ten workers.
type load struct {
	running, waiting, cancelled int64
	waited                      time.Duration
	paused, failure             string
}

func judge(normal, low load) *Queue {
	info := jobs.QueueInfo{Name: "mail"}
	var states []diagnosis.State
	add := func(priority jobs.Priority, stream string, l load) {
		queued := l.waiting + l.cancelled
		activity := &rheo.Activity{Span: 2 * time.Minute}
		if l.running > 0 {
			*activity = rheo.Activity{
				Span: 2 * time.Minute, Succeeded: 120, Running: l.running, Progressing: l.running, LastProgress: now,
				BusyPerSecond: time.Duration(l.running) * time.Second,
			}
		}
		g := rheo.GroupInfo{
			Stream: stream, Name: "workers", CreatedAt: now.Add(-time.Hour), HasConsumers: true, Paused: l.paused,
			Unfinished: l.running + queued, InFlight: l.running, NotReached: queued, Claimable: queued, OldestUnfinished: now.Add(-l.waited),
			Partitions: []rheo.PartitionInfo{{Last: 5000, NotReached: queued}},
			Processes:  []rheo.ProcessInfo{{Name: "web-1", Concurrency: 10, LastSeen: now, Activity: activity}},
		}
		state := diagnosis.State{Now: now}
		if l.failure != "" {
			g.DeadLetters = 1
			state.DeadLetters = []rheo.DeadLetter{{Reason: l.failure, FailedAt: now.Add(-time.Hour)}}
		}
		state.Group = g
		if l.running == 0 {
			state.Timeline.Samples = []rheo.Sample{g.Sample(now.Add(-20 * time.Minute)), g.Sample(now.Add(-time.Minute))}
		}
		counts := jobs.Counts{Backlog: l.waiting, WaitingSince: g.OldestUnfinished, Running: l.running, Failed: g.DeadLetters}
		info.Backlog += l.waiting
		info.Running += l.running
		info.Priorities = append(info.Priorities, jobs.PriorityInfo{Priority: priority, Counts: counts, Group: g})
		states = append(states, state)
	}
	add(jobs.Normal, "mail", normal)
	add(jobs.Low, "mail:low", low)
	return &Judge([]jobs.QueueInfo{info}, states)[0]
}

func TestVerdicts(t *testing.T) {
	t.Parallel()
	busy := load{running: 10}
	for name, test := range map[string]struct {
		normal, low load
		verdict     diagnosis.Severity
		want        []string
	}{
		"idle": {want: []string{"is keeping up", "No job is waiting.", "0 of 10 workers are busy."}},
		"shared workers": {
			normal: load{running: 5}, low: load{running: 5, waiting: 1000, waited: time.Minute},
			want: []string{"The queue is behind at low priority.", "10 of 10 workers are busy", "1,000 jobs are waiting", "more processes"},
		},
		"starved": {
			normal: busy, low: load{waiting: 1000, waited: 10 * time.Minute}, verdict: diagnosis.Critical,
			want: []string{"is short of workers at low priority", "getting done at low priority.", "Jobs of other priorities"},
		},
		"all cancelled": {normal: busy, low: load{cancelled: 1833, waited: 10 * time.Minute}, want: []string{"is keeping up", "No job is waiting."}},
		"a cancellation is no progress": {
			low: load{waiting: 100, cancelled: 50, waited: 10 * time.Minute}, verdict: diagnosis.Critical,
			want: []string{"has workers that are not starting its jobs at low priority", "100 jobs are waiting"},
		},
		"partly paused": {low: load{paused: "group events"}, want: []string{"is paused at low priority", `"group events"`, "queues resume"}},
		"failed jobs":   {normal: load{failure: "group events"}, low: load{failure: "group events"}, want: []string{"2 jobs have failed", "group events"}},
	} {
		q := judge(test.normal, test.low)
		parts := []string{q.Summary(), q.VerdictText, q.DescribeWorkers()}
		for _, p := range q.Problems {
			parts = append(parts, fmt.Sprint(p.Summary, p.Detail, p.Error, p.Advice, p.Command))
		}
		text := strings.Join(parts, " ")
		for _, want := range test.want {
			if q.Verdict != test.verdict || !strings.Contains(text, want) {
				t.Errorf("%s: got the verdict %q and %q, want %q and %q", name, q.Verdict, text, test.verdict, want)
			}
		}
		own := strings.ReplaceAll(text, "group events", "")
		if word := regexp.MustCompile(`event|group|consumer|stream|dead.letter`).FindString(own); word != "" {
			t.Errorf("%s: %q has the word %q", name, text, word)
		}
	}
}
