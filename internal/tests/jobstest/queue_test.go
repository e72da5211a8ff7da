package jobstest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// openQueue opens another queue in the same process and SQL table.
func (m *mailer) openQueue(name string, priorities ...jobs.Priority) *mailer {
	m.t.Helper()
	other := *m
	var err error
	other.Table, err = jobs.Open(m.t.Context(), m.client, m.txs, name, &jobs.Options{Priorities: priorities})
	must(m.t, err)
	return &other
}

func (m *mailer) countListed(status jobs.Status) int {
	m.t.Helper()
	listed, err := m.List(m.t.Context(), status, 100)
	must(m.t, err)
	return len(listed)
}

func (m *mailer) info() jobs.QueueInfo {
	m.t.Helper()
	info, err := m.Info(m.t.Context())
	must(m.t, err)
	return info
}

func TestMethodsReachNoOtherQueue(t *testing.T) {
	others := map[string]func(m *mailer) *mailer{
		"tenant":          func(m *mailer) *mailer { return m.openQueue("globex") },
		"longer name":     func(m *mailer) *mailer { return m.openQueue("mail/eu") },
		"like a priority": func(m *mailer) *mailer { return m.openQueue("mail:low") },
		"second group": func(m *mailer) *mailer {
			group, err := m.Stream().EnsureGroup(m.t.Context(), "audit", nil)
			must(m.t, err)
			other := *m
			other.Table, err = jobs.New(m.t.Context(), group, m.txs, nil)
			must(m.t, err)
			return &other
		},
	}
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		m := b.openMailer()
		urgent := m.openQueue("mail", jobs.High)
		for name, openOther := range others {
			t.Log(name)
			other := openOther(m)
			foreign := other.add(Export.New("alice", ""))
			own := urgent.add(jobs.WithPriority(Export.New("alice", ""), jobs.High))

			expect(t, m.job(own).Status, jobs.Queued)
			expect(t, m.countListed(jobs.Queued), 1)
			_, err := m.Get(t.Context(), foreign)
			expectError(t, err, rheo.ErrNotFound, foreign)
			_, err = m.Cancel(t.Context(), foreign)
			expectError(t, err, rheo.ErrNotFound, foreign)
			_, err = m.CancelKey(t.Context(), "alice")
			must(t, err)
			expect(t, m.job(own).Status, jobs.Cancelled)
			expect(t, other.job(foreign).Status, jobs.Queued)

			other.drain(routePlainly(succeed, succeed), nil)
			_, err = m.RemoveOld(t.Context(), 0)
			must(t, err)
			expect(t, other.job(foreign).Status, jobs.Succeeded)
		}
	})
}

func TestCancelReachesNoAppendedJobOfAnotherQueue(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		m := b.openMailer()
		other := m.openQueue("globex")
		event := Export.New("alice", "")
		event.ID = "export-1"
		for _, queue := range []*mailer{m, other} {
			_, err := queue.Stream().Append(t.Context(), event)
			must(t, err)
		}
		_, err := m.Cancel(t.Context(), "globex/export-1")
		expectError(t, err, rheo.ErrNotFound, "globex/export-1")
		for _, queue := range []*mailer{m, other} {
			queue.drain(routePlainly(succeed, succeed), nil)
			expect(t, queue.countListed(jobs.Succeeded), 1)
		}
		_, err = m.Get(t.Context(), "globex/export-1")
		expectError(t, err, rheo.ErrNotFound, "globex/export-1")
	})
}

func TestPauseCoversEveryPriority(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		m := b.openMailer() // which knows no priorities
		m.openQueue("mail", jobs.High)
		other := m.openQueue("globex")
		until := time.Now().Add(time.Hour).Truncate(time.Second)
		must(t, m.Pause(t.Context(), "wrong template", until))
		all := m.openQueue("mail", jobs.High, jobs.Low)
		for _, priority := range []jobs.Priority{jobs.High, jobs.Normal, jobs.Low} {
			all.addMany(2, priority)
		}
		info := m.info()
		expect(t, info.Paused, "wrong template")
		expect(t, info.PausedUntil.Equal(until), true)
		expect(t, len(info.Priorities), 3)
		expect(t, other.info().Paused, "")

		must(t, m.Resume(t.Context()))
		m.drain(routePlainly(succeed, succeed), nil)
		expect(t, m.countListed(jobs.Succeeded), 6)

		must(t, m.classStream(jobs.Low).Group("workers").Pause(t.Context(), "only newsletters", time.Time{}))
		expect(t, m.info().Paused, "")
		expectError(t, m.Pause(t.Context(), "", time.Time{}), rheo.ErrInvalid, "reason")
	})
}

func describeCounts(c jobs.Counts) string {
	return fmt.Sprintf("%d waiting, %d running, %d delayed, %d failed", c.Backlog, c.Running, c.Delayed, c.Failed)
}

func TestInfoCountsEveryPriorityWithoutCancelledJobs(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		m := b.openMailer(jobs.High, jobs.Low)
		m.openQueue("globex").add(Export.New("", ""))
		m.add(jobs.WithPriority(Export.New("", "fail"), jobs.High))
		m.drain(routePlainly(doAsTold, succeed), nil)
		m.cancel(m.add(Export.New("", "")))
		oldest := m.add(jobs.WithPriority(Export.New("", ""), jobs.Low))
		m.addMany(3, jobs.Normal)
		_, err := m.Stream().Append(t.Context(), Export.New("appended", ""))
		must(t, err)
		delayed, err := m.InsertMany(t.Context(), []jobs.Request{tomorrow("a"), tomorrow("b")})
		must(t, err)
		m.cancel(delayed[0].ID)
		_, err = m.InsertMany(t.Context(), []jobs.Request{tomorrow("erased")})
		must(t, err)
		_, err = m.Stream().EraseKeys(t.Context(), "erased")
		must(t, err)

		info := m.info()
		expect(t, describeCounts(info.Counts), "5 waiting, 0 running, 1 delayed, 1 failed")
		expect(t, info.WaitingSince, m.job(oldest).RunAt)
		var lines []string
		for _, p := range info.Priorities {
			lines = append(lines, fmt.Sprint(p.Priority, " ", p.Backlog))
		}
		expect(t, fmt.Sprint(lines), "[high 0 normal 4 low 1]")

		queues, err := jobs.NewAdmin(m.client).Queues(t.Context(), "mail", "globex")
		must(t, err)
		expect(t, len(queues), 2)
		expect(t, fmt.Sprint(queues[0].Name, " ", queues[0].Backlog, " ", queues[1].Counts == info.Counts), "globex 1 true")
	})
}

func TestRemoveOldTakesTheJobsOfADeletedGroup(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		former := b.newQueue("jobs", "former", nil, nil, nil)
		former.insertNew("alice")
		former.drain(succeed)
		expect(b.t, b.removeOld(0), 0)
		must(b.t, former.group.Delete(b.t.Context()))
		expect(b.t, b.removeOld(0), 1)
		must(b.t, b.Stream().Delete(b.t.Context()))
		expect(b.t, b.removeOld(0), 0)
	})
}

func TestJobThatIsInsertedLateKeepsItsPeriod(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		m := b.openMailer()
		daily := jobs.UniquePer(Export.New("alice", ""), day)
		now := time.Now()
		var areNew []bool
		for _, age := range []time.Duration{2 * day, day, 0, day} {
			_, isNew, err := m.InsertAt(b.t.Context(), daily, now.Add(-age))
			must(b.t, err)
			areNew = append(areNew, isNew)
		}
		expect(b.t, fmt.Sprint(areNew), "[true true true false]")
	})
}
