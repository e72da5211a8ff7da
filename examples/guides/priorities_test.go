package guides

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

// This file has the recipe for one quota in job-patterns.md, and those for priorities without a SQL database in
// from-job-queues.md. In each, password resets arrive behind a backlog of newsletters that would take minutes.

var (
	Newsletter    = rheo.NewType[string]("newsletter")
	PasswordReset = rheo.NewType[string]("password.reset")
)

const mailTime = 200 * time.Millisecond

// mailer reports how long each reset has waited, and counts the newsletters.
type mailer struct {
	waits       chan time.Duration
	newsletters chan struct{}
}

func newMailer() *mailer {
	return &mailer{waits: make(chan time.Duration, 1), newsletters: make(chan struct{}, 10_000)}
}

func (m *mailer) send(_ context.Context, d *rheo.Delivery) error {
	if d.Type == PasswordReset.Name() {
		m.waits <- time.Since(d.Timestamp)
	} else {
		m.newsletters <- struct{}{}
	}
	time.Sleep(mailTime)
	return nil
}

// check runs the consumers for ten seconds, with a reset in each.
func (m *mailer) check(t *testing.T, run, reset func(context.Context) error, maxWait time.Duration) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- run(ctx) }()
	for range 10 {
		time.Sleep(time.Second + 30*time.Millisecond)
		if err := reset(ctx); err != nil {
			t.Error(err)
		}
		wait := <-m.waits
		if wait > maxWait {
			t.Errorf("a reset has waited %v, want at most %v", wait, maxWait)
		}
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if len(m.newsletters) < 350 {
		t.Errorf("only %d newsletters were sent in the meantime", len(m.newsletters))
	}
}

func TestPrioritiesInOneStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		client := rheotest.New(t, "mail")
		mail := client.Stream("mail")
		address := "ada@example.org"
		userID := "user-7"

		workers, err := client.Stream("mail").EnsureGroup(ctx, "workers", &rheo.GroupConfig{
			Ordering: rheo.OrderingNone,
			Rate:     rheo.Rate{Events: 40, Per: time.Second},
		})
		if err != nil {
			t.Fatal(err)
		}
		newsletter := Newsletter.New("newsletters", address) // all share one key
		reset := PasswordReset.New(userID, address)

		if _, err := mail.Append(ctx, slices.Repeat([]rheo.Event{newsletter}, 5000)...); err != nil {
			t.Fatal(err)
		}
		m := newMailer()
		m.check(t, rheo.NewConsumer(workers, m.send, nil).Run, func(ctx context.Context) error {
			_, err := mail.Append(ctx, reset)
			return err
		}, 2*mailTime)
	})
}

func TestPrioritiesWithoutAQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mail := rheotest.New(t, "mail").Stream("mail")
		workers, err := mail.EnsureGroup(t.Context(), "workers", &rheo.GroupConfig{MaxPerKey: 9})
		if err == nil {
			_, err = mail.Append(t.Context(), slices.Repeat([]rheo.Event{Newsletter.New("newsletters", "")}, 5000)...)
		}
		if err != nil {
			t.Fatal(err)
		}
		m := newMailer()
		m.check(t, rheo.NewConsumer(workers, m.send, nil).Run, func(ctx context.Context) error {
			_, err := mail.Append(ctx, PasswordReset.New("user-7", ""))
			return err
		}, 2*mailTime)
	})
}

func runByPriority(ctx context.Context, urgent, bulk *rheo.Group, send rheo.Handler) error {
	return rheo.RunAll(ctx,
		rheo.NewConsumer(urgent, send, &rheo.ConsumerOptions{Concurrency: 2}),
		rheo.NewConsumer(bulk, send, &rheo.ConsumerOptions{Concurrency: 8}),
	)
}

func TestPrioritiesInTwoStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := rheotest.New(t, "urgent", "bulk")
		var groups []*rheo.Group
		for _, name := range []string{"urgent", "bulk"} {
			group, err := client.Stream(name).EnsureGroup(t.Context(), "workers", &rheo.GroupConfig{Ordering: rheo.OrderingNone})
			if err != nil {
				t.Fatal(err)
			}
			groups = append(groups, group)
		}
		if _, err := client.Stream("bulk").Append(t.Context(), slices.Repeat([]rheo.Event{Newsletter.New("", "")}, 5000)...); err != nil {
			t.Fatal(err)
		}
		m := newMailer()
		run := func(ctx context.Context) error { return runByPriority(ctx, groups[0], groups[1], m.send) }
		m.check(t, run, func(ctx context.Context) error {
			_, err := client.Stream("urgent").Append(ctx, PasswordReset.New("", ""))
			return err
		}, mailTime/10)
	})
}
