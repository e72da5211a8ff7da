package jobstest_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
)

const day = 24 * time.Hour

// describeDays returns how long each priority keeps its jobs, the most urgent first.
func (m *mailer) describeDays() string {
	m.t.Helper()
	var days []int
	for _, p := range m.info().Priorities {
		days = append(days, int(p.MaxAge/day))
	}
	return fmt.Sprint(days)
}

func (m *mailer) keep(stream string, config rheo.StreamConfig) {
	m.t.Helper()
	_, err := m.client.EnsureStream(m.t.Context(), stream, &config)
	must(m.t, err)
}

func (m *mailer) reopen(name string, maxAge time.Duration) *mailer {
	m.t.Helper()
	other := *m
	var err error
	other.Table, err = jobs.Open(m.t.Context(), m.client, m.txs, name, &jobs.Options{Priorities: []jobs.Priority{jobs.High, jobs.Low}, MaxAge: maxAge})
	must(m.t, err)
	return &other
}

func TestRetentionCoversPriorities(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		m := b.openMailer(jobs.High, jobs.Low)
		expect(t, m.describeDays(), "[7 7 7]")
		m.keep("mail:low", rheo.StreamConfig{MaxAge: 2 * day})
		m.reopen("mail", day)
		expect(t, m.describeDays(), "[1 1 2]")
		m.reopen("mail", -1)
		expect(t, m.describeDays(), "[0 0 2]")

		m.keep("resets:high", rheo.StreamConfig{MaxAge: day})
		resets := m.reopen("resets", 7*day)
		expect(t, m.reopen("resets", 2*day).describeDays(), "[1 7 7]") // these seven days were chosen
		m.keep("resets", rheo.StreamConfig{MaxEvents: 1000})
		info, err := m.client.Stream("resets:high").Info(t.Context())
		must(t, err)
		expect(t, info.Config.MaxEvents, 1000)
		expect(t, resets.describeDays(), "[1 7 7]")
	})
}

// Each stream has the age that was last accepted for it, or else the queue's, or else seven days. A program without a revision
// never lowers an age that was chosen.
func TestRetentionInRandomSteps(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		random := rand.New(rand.NewPCG(tier.Seed(b.t), 0))
		first := b.openMailer()
		for round := range 12 {
			name := fmt.Sprint("tenant-", round)
			streams := []string{name + ":high", name, name + ":low"}
			m := first.reopen(name, 0)
			chosen := make(map[string]int)
			for step := range 6 {
				stream := streams[random.IntN(len(streams))]
				days := 1 + random.IntN(10)
				revision := random.IntN(2) * (step + 1)
				m.keep(stream, rheo.StreamConfig{MaxAge: time.Duration(days) * day, Revision: revision})
				if revision > 0 || days > chosen[stream] {
					chosen[stream] = days
				}
				if random.IntN(3) == 0 {
					m.reopen(name, 0)
				}
				var want []int
				for _, each := range streams {
					want = append(want, cmp.Or(chosen[each], chosen[name], 7))
				}
				expect(b.t, m.describeDays(), fmt.Sprint(want))
			}
		}
	})
}

// storeAsReleased gives a stream an age as the last release stored it.
func (b *testbed) storeAsReleased(stream string, days int, wasChanged bool) {
	b.t.Helper()
	rewrite := func(document string) string {
		var fields map[string]json.RawMessage
		must(b.t, json.Unmarshal([]byte(document), &fields))
		delete(fields, "inherited_limits")
		fields["max_age"] = fmt.Append(nil, int64(time.Duration(days)*day))
		if wasChanged {
			fields["last_change"] = json.RawMessage(`{"process":"operator"}`)
		}
		rewritten, err := json.Marshal(fields)
		must(b.t, err)
		return string(rewritten)
	}
	must(b.t, b.openStore().EnsureStream(changes.WithRewrite(b.t.Context(), rewrite), stream, rheo.StreamConfig{}))
}

func TestUpgradeShortensNoRetention(t *testing.T) {
	cases := []struct {
		queue, priorities, program int // in days; the program asks for its age at each start
		upgraded, afterChange      string
	}{
		{queue: 7, priorities: 7, upgraded: "[7 7 7]", afterChange: "[3 3 7]"},
		{queue: 7, priorities: 7, program: 1, upgraded: "[7 7 7]", afterChange: "[3 3 7]"},
		{queue: 1, priorities: 7, program: 1, upgraded: "[7 1 7]", afterChange: "[7 3 7]"},
		{queue: 90, priorities: 7, upgraded: "[90 90 7]", afterChange: "[3 3 7]"},
		{queue: 90, priorities: 2, upgraded: "[2 90 2]", afterChange: "[2 3 2]"},
	}
	onAnyDatabase(t, func(b *testbed) {
		first := b.openMailer()
		for i, c := range cases {
			name := fmt.Sprint("tenant-", i)
			m := first.reopen(name, 0)
			b.storeAsReleased(name, c.queue, false)
			b.storeAsReleased(name+":high", c.priorities, false)
			b.storeAsReleased(name+":low", c.priorities, true)
			m.reopen(name, 0)
			m.keep(name, rheo.StreamConfig{MaxAge: time.Duration(c.program) * day})
			m.keep(name+":high", rheo.StreamConfig{MaxAge: time.Duration(c.program) * day})
			expect(b.t, m.describeDays(), c.upgraded)
			m.keep(name, rheo.StreamConfig{MaxAge: 3 * day, Revision: 1})
			expect(b.t, m.describeDays(), c.afterChange)
		}
	})
}

func TestMovedQueueKeepsWhatItInherits(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		target := b.newTarget()
		m := newMove(b, target.openStore(), jobs.High, jobs.Low)
		m.keep("mail:low", rheo.StreamConfig{MaxAge: 2 * day})
		m.finish("mail", "mail:high", "mail:low")
		moved := target.openMailer(jobs.High, jobs.Low)
		expect(b.t, moved.describeDays(), "[7 7 2]")
		expect(b.t, moved.reopen("mail", day).describeDays(), "[1 1 2]")
	})
}

func TestMoveOfAReleasedQueueShortensNothing(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		target := b.newTarget()
		m := newMove(b, target.openStore(), jobs.High, jobs.Low)
		b.storeAsReleased("mail", 7, false)
		b.storeAsReleased("mail:high", 0, false)
		b.storeAsReleased("mail:low", 7, false)
		m.finish("mail", "mail:high", "mail:low")
		moved := target.openMailer(jobs.High, jobs.Low)
		moved.keep("mail:low", rheo.StreamConfig{MaxAge: day})
		expect(b.t, moved.describeDays(), "[0 7 7]")
		expect(b.t, moved.reopen("mail", 90*day).describeDays(), "[0 90 90]")
	})
}
