//go:build unix

package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// failInEachPriority returns the queue "mail", in which a job of each priority has had the outcome. The key is "ada".
func failInEachPriority(t *testing.T, outcome store.Outcome) (q *testQueue, ids map[jobs.Priority]string) {
	t.Helper()
	q = newSQLite(t).openMail()
	ids = make(map[jobs.Priority]string)
	for _, priority := range []jobs.Priority{jobs.High, jobs.Normal, jobs.Low} {
		ids[priority] = q.insertEvent(jobs.WithPriority(newFated("ada", outcome, "broken"), priority), 0)
	}
	q.connectTo(func(c *connection) {
		for _, stream := range []string{"mail", "mail:high", "mail:low"} {
			meetFates(t, c, stream, "workers")
		}
	})
	return q, ids
}

// expectStreams checks the streams of the events that a command lists.
func (s *shellOf) expectStreams(command string, want ...string) {
	s.t.Helper()
	var got []string
	for _, event := range decodeEach[rheo.Event](s.t, s.ok(strings.Fields(command+" --json")...)) {
		got = append(got, event.Stream)
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("rheo %s lists events of %q, want %q", command, got, want)
	}
}

func TestPauseCoversPriorities(t *testing.T) {
	t.Parallel()
	q, _ := failInEachPriority(t, store.Retry)
	expectPaused := func(want ...string) {
		t.Helper()
		var got []string
		for _, g := range decodeEach[rheo.GroupInfo](t, q.ok("lag", "mail", "--json")) {
			if g.Paused != "" {
				got = append(got, g.Stream+"/"+g.Name)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q are paused, want %q", got, want)
		}
	}
	contains(t, q.ok("group", "pause", "mail"), "mail is paused", "mail:high is paused", "mail:low is paused", "3 events unfinished")
	expectPaused("mail/workers", "mail:high/workers", "mail:low/workers")
	q.follow(findSuggestion(t, q.ok("group", "info", "mail:normal", "workers", "--sample", "0"), "To resume"))
	expectPaused("mail:high/workers", "mail:low/workers")
	var total diagnosedGroup
	q.json(&total, "lag", "mail", "workers")
	if total.Unfinished != 3 || total.Paused != "" || len(total.Priorities) != 3 {
		t.Errorf("the lag is %+v", total)
	}
	q.ok("group", "resume", "mail", "workers")

	q.ok("group", "create", "mail", "audit")
	q.ok("group", "create", "mail:high", "audit")
	q.ok("group", "pause", "mail", "audit")
	expectPaused("mail/audit")

	q.ok("group", "pause", "mail", "--key", "ada")
	contains(t, q.ok("group", "info", "mail:low", "workers", "--json"), `"key":"ada"`)
	q.ok("group", "delete", "mail:high", "workers", "--confirm")
	contains(t, q.ok("group", "resume", "mail", "--key", "ada"), "mail:low is not paused")
}

func TestRepairsCoverPriorities(t *testing.T) {
	t.Parallel()
	q, ids := failInEachPriority(t, store.Retry)
	q.expectStreams("pending mail --limit 2", "mail", "mail:high")
	q.expectStreams("pending mail --sequence 0:1", "mail")
	contains(t, q.run("pending", "mail", "--sequence", "0:1").stderr, "covers only the normal one")
	contains(t, q.ok("pending", "mail"), "PRIORITY", "\nnormal ", "\nhigh ", "\nlow ")
	q.refused(exitFailed, `no such event with the ID "x"`, "give-up", "mail", "--id", ids[jobs.Low], "--id", "x", "--confirm")
	q.refused(exitUsage, "3 events (1 normal, 1 high and 1 low)", "give-up", "mail")
	if r := q.answer("y\n", "give-up", "mail"); r.code != exitDone || strings.Count(r.stderr, "Go on?") != 1 {
		t.Errorf("give-up: %+v", r)
	}
	q.expectStreams("dead-letters mail --each", "mail", "mail:high", "mail:low")
	q.follow(findSuggestion(t, q.run("dead-letters", "mail").stderr, "or only those in the first row"))
	q.expectStreams("dead-letters mail --each", "mail:high", "mail:low")
	q.ok("discard", "mail", "--id", ids[jobs.Low], "--confirm")
	contains(t, q.ok("redrive", "mail", "--json"), `"redriven":1,"stream":"mail"}`, `{"redriven":1,"stream":"mail:high"}`)
	q.expectStreams("dead-letters mail --each")

	q, _ = failInEachPriority(t, store.Retry)
	contains(t, q.ok("retry-now", "mail", "--json"), `"retried":3`)
}

func TestAdviceForNormalPriorityReachesNoOther(t *testing.T) {
	t.Parallel()
	q, _ := failInEachPriority(t, store.Retry)
	q.ok("group", "pause", "mail")
	page := q.servePages().get("", "group?stream=mail&group=workers")
	contains(t, page, "rheo group resume mail:normal workers")
	lacks(t, page, " mail workers")
	contains(t, q.run("retry-now", "mail:normal").stderr, "group resume mail:normal workers")

	var later []string
	for _, priority := range []jobs.Priority{jobs.Normal, jobs.High} {
		later = append(later, q.insertEvent(newMail("ada", priority), day))
	}
	waiting, _ := q.insertBatch(newMail("ada", jobs.Normal), newMail("bob", jobs.Low))
	q.follow(findSuggestion(t, q.run("give-up", "mail:normal", "--key", "ada", "--confirm").stderr, "Scheduled events are delivered"))
	q.expectStreams("pending mail", "mail:high", "mail:low")
	q.expectStatus(jobs.Cancelled, later[0])
	q.refused(exitFailed, "", "erase", "mail:normal", "--since", "0001-01-01T00:00:00Z", "--confirm")
	q.ok("erase", "mail:normal", "--key", "ada", "--confirm")
	q.expectStatus(jobs.Cancelled, waiting)
	q.expectStatus(jobs.Queued, later[1])
}

func TestWaitCoversPriorities(t *testing.T) {
	t.Parallel()
	q := newSQLite(t).openMail()
	low := q.insertEvent(jobs.WithPriority(exportJob.New("ada", exportArgs{Reject: "broken"}), jobs.Low), 0)
	high := q.insertEvent(newMail("bob", jobs.High), 0)
	q.refused(exitFailed, "", "wait", "mail", "--timeout", "100ms")
	q.refused(exitFailed, "", "wait", "mail", "workers", time.Now().Format(time.RFC3339Nano), "--timeout", "100ms")
	q.ok("wait", "mail:normal")
	contains(t, q.run("wait", "mail", "workers", "0").stderr, "covers only the normal one")
	q.drain()
	contains(t, q.ok("wait", "mail"), "mail:low has caught up, with 1 dead letter")
	contains(t, q.ok("wait", "mail", "--id", high, "--key", "bob"), "mail:high has finished")
	q.refused(exitFailed, "broken", "wait", "mail", "--id", low)
	q.refused(exitFailed, "broken", "wait", "mail", "--fail-on-dead-letters")
	q.refused(exitFailed, "no priority", "wait", "mail", "--id", "x")
}

func TestNamesOfPriorities(t *testing.T) {
	t.Parallel()
	q, _ := failInEachPriority(t, store.Retry)
	q.expectStreams("query mail:normal", "mail")
	contains(t, q.run("group", "set", "mail", "workers", "--rate", "1/s").stderr, "does not change the groups of streams mail:high and mail:low")
	contains(t, q.ok("__complete", "pending", "mail:normal", ""), "workers\n")
	q.refused(exitFailed, `stream "mail" has no group "nope"`, "pending", "mail:normal", "nope")
	q.ok("stream", "create", "mail:normal")
	q.expectStreams("query mail:normal")
	q.openQueueOf("mail", "second")
	q.refused(exitUsage, "several groups", "pending", "mail")
}

func TestEveryCommandKnowsOfPriorities(t *testing.T) {
	t.Parallel()
	var check func(cmd *cobra.Command)
	check = func(cmd *cobra.Command) {
		_, isOneStream := oneStreamCommands[cmd.CommandPath()]
		covers := strings.Contains(cmd.Use, "[GROUP") || slices.Contains([]string{"rheo erase", "rheo stream create", "rheo stream set"}, cmd.CommandPath())
		if strings.Contains(cmd.Use, " STREAM") && isOneStream == covers {
			t.Errorf("%s must either cover a queue's priorities, or be in oneStreamCommands", cmd.CommandPath())
		}
		for _, below := range cmd.Commands() {
			check(below)
		}
	}
	check((&app{stores: storeKinds}).newRootCommand())
}

func TestFailedChangeNamesPriorities(t *testing.T) {
	t.Parallel()
	client := rheo.New(memstore.New(nil), nil)
	groups := groupList{client.Stream("mail").Group("g"), client.Stream("mail:high").Group("g"), client.Stream("mail:low").Group("g")}
	errs := []error{nil, nil, errors.New("broken")}
	err := groups.changeEach(func(i int, _ *rheo.Group) error { return errs[i] })
	contains(t, err.Error(), "failed in the low priority, after changing normal and high: broken")
}

func TestStreamSetCoversPriorities(t *testing.T) {
	t.Parallel()
	q := newSQLite(t).openMail()
	for _, step := range []struct{ name, age, want, note string }{
		{"mail", "2d", "[48h0m0s 48h0m0s 48h0m0s]", "mail:low has these limits too"},
		{"mail:low", "1d", "[48h0m0s 48h0m0s 24h0m0s]", ""},
		{"mail", "3d", "[72h0m0s 72h0m0s 24h0m0s]", "mail:low keeps limits of its own"},
		{"mail:normal", "1h", "[1h0m0s 72h0m0s 24h0m0s]", "mail:high keeps limits of its own"},
	} {
		contains(t, q.run("stream", "set", step.name, "--max-age", step.age).stderr, step.note)
		var ages []time.Duration
		for _, stream := range decodeEach[rheo.StreamInfo](t, q.ok("stream", "list", "--json")) {
			if strings.HasPrefix(stream.Name, "mail") {
				ages = append(ages, stream.Config.MaxAge)
			}
		}
		if fmt.Sprint(ages) != step.want {
			t.Errorf("after setting %s to %s, the ages are %v, want %s", step.name, step.age, ages, step.want)
		}
	}
}
