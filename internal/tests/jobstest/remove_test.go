package jobstest_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
)

func (m *mailer) exists(id string) bool {
	m.t.Helper()
	_, err := m.Get(m.t.Context(), id)
	if !errors.Is(err, rheo.ErrNotFound) {
		must(m.t, err)
	}
	return err == nil
}

func (m *mailer) setMaxAge(age time.Duration, streams ...string) {
	m.t.Helper()
	for _, name := range streams {
		_, err := m.client.EnsureStream(m.t.Context(), name, &rheo.StreamConfig{MaxAge: age, Revision: 1})
		must(m.t, err)
	}
}

func TestDrainRemovesOldJobs(t *testing.T) {
	tier.Ordinary(t)
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		m := b.openMailer(jobs.Low)
		m.setMaxAge(time.Millisecond, "mail", "mail:low")
		handler := m.route(succeed, reject)
		awaitRows := func(want int) {
			t.Helper()
			waitFor(t, fmt.Sprint(want), func() string {
				m.drain(handler, nil)
				return fmt.Sprint(b.count("rheo_jobs"))
			})
		}
		ofNew := b.insert(Export.New("", ""), 0)
		b.cancel(ofNew)
		_, err := b.NewConsumer(rheo.Route(b.handle(Export, succeed, rheo.Policy{})), nil).Drain(ctx)
		must(t, err)
		failed := m.add(Import.New("", ""))
		members := slices.Repeat([]jobs.Request{{Event: Export.New("", "")}}, 250) // more than a page has to stay
		members = append(members, jobs.Request{Event: Export.New("", ""), At: time.Now().Add(time.Hour)})
		last, memberIDs, err := m.InsertBatch(ctx, members, Export.New("", ""))
		must(t, err)
		m.drain(handler, nil)
		m.add(jobs.WithPriority(unique("alice"), jobs.Low))
		_, err = m.Cancel(ctx, m.add(Export.New("", "")))
		must(t, err)
		awaitRows(3 + len(members))
		expect(t, b.get(ofNew).Status, jobs.Cancelled)
		expect(t, fmt.Sprint(m.exists(failed), m.exists(last), m.exists(memberIDs[0])), "true true true")

		_, err = m.Stream().Cancel(ctx, "", memberIDs[250])
		must(t, err)
		awaitRows(2)
		group := m.Stream().Group("workers")
		letters, err := rheo.Collect(group.DeadLetters(ctx, rheo.Filter{}))
		must(t, err)
		_, err = group.Discard(ctx, letters...)
		must(t, err)
		awaitRows(1)
		expect(t, b.get(ofNew).Status, jobs.Cancelled)
	})
}

func TestRunRemovesAJobOnceItIsOldAndItsEventIsGone(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer(jobs.Low)
		m.setMaxAge(30*time.Second, "mail", "mail:low")
		audit, err := m.Stream().EnsureGroup(b.t.Context(), "audit", nil) // keeps the events in the log
		must(b.t, err)
		logged := m.add(Export.New("", ""))
		trimmed := m.add(jobs.WithPriority(Export.New("", ""), jobs.Low))
		m.start(m.route(succeed, succeed), nil)
		passTime(29 * time.Second)
		expect(b.t, m.exists(trimmed), true)
		waitFor(b.t, "false", func() string { return fmt.Sprint(m.exists(trimmed)) })
		passTime(time.Minute)
		expect(b.t, m.exists(logged), true)
		must(b.t, audit.Delete(b.t.Context()))
		waitFor(b.t, "false", func() string { return fmt.Sprint(m.exists(logged)) })
	})
}

func TestJobThatFailedWithoutADeadLetterStays(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		m.setMaxAge(time.Second, "mail")
		skipped := m.add(Export.New("", ""))
		must(b.t, m.Stream().Group("workers").Seek(b.t.Context(), rheo.End))
		m.start(m.route(succeed, succeed), nil)
		m.awaitStatus(skipped, jobs.Failed)
		done := m.add(Export.New("", ""))
		waitFor(b.t, "false", func() string { return fmt.Sprint(m.exists(done)) })
		expect(b.t, m.exists(skipped), true)
	})
}

func TestRemoveOldKeepsTheMembersOfAnUnfinishedBatch(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		m := b.openMailer()
		members := []jobs.Request{{Event: Export.New("", "")}, {Event: Export.New("", ""), At: time.Now().Add(time.Hour)}}
		_, _, err := m.InsertBatch(b.t.Context(), members, Export.New("", ""))
		must(b.t, err)
		m.add(Export.New("", ""))
		m.drain(m.route(succeed, succeed), nil)
		removed, err := m.RemoveOld(b.t.Context(), 0)
		must(b.t, err)
		expect(b.t, removed, 1)
	})
}
