package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/sqlitestore"
	"github.com/rheo-go/rheo/store/sqlitestore/sqlitestoretest"
)

// This file has the remaining code of docs/guides/background-jobs.md, that of docs/reference/jobs.md, and the
// middleware of docs/reference/consumers.md.

type Report struct {
	Name  string
	Pages int
}

var (
	Reminder   = rheo.NewType[Message]("reminder")
	Newsletter = rheo.NewType[Message]("newsletter")
	Reset      = rheo.NewType[Message]("reset")
	Digest     = rheo.NewType[struct{}]("digest")
	Summary    = rheo.NewType[struct{}]("summary")
	Export     = rheo.NewType[Report]("export")
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// expect compares a value with a text, as fmt prints it.
func expect(t *testing.T, got any, want string) {
	t.Helper()
	if fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

// service has the guide's two queues.
type service struct {
	client        *rheo.Client
	txs           rheo.Transactor[*sql.Tx]
	mail, exports *jobs.Table[*sql.Tx]
}

func newService(t *testing.T) *service {
	t.Helper()
	client, db := sqlitestoretest.New(t, "sqlite")
	txs := sqlitestore.NewTransactor(db)
	mail, err := jobs.Open(t.Context(), client, txs, "mail", nil)
	must(t, err)
	exports, err := jobs.Open(t.Context(), client, txs, "exports", nil)
	must(t, err)
	return &service{client: client, txs: txs, mail: mail, exports: exports}
}

func (s *service) getJob(t *testing.T, id string) jobs.Job {
	t.Helper()
	job, err := s.mail.Get(t.Context(), id)
	must(t, err)
	return job
}

// listJobs returns the sorted types and keys of the jobs that have the status.
func listJobs(t *testing.T, queue *jobs.Table[*sql.Tx], status jobs.Status) string {
	t.Helper()
	list, err := queue.List(t.Context(), status, 100)
	must(t, err)
	var names []string
	for _, job := range list {
		names = append(names, job.Type+" "+job.Key)
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}

// runUntilCleanup calls run in the background, and cancels its context when the test ends.
func runUntilCleanup(t *testing.T, run func(context.Context) error) {
	t.Helper()
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { expect(t, run(t.Context()), "<nil>") })
}

func drain(t *testing.T, queue *jobs.Table[*sql.Tx], handlers ...rheo.TypeHandler) {
	t.Helper()
	_, err := queue.NewConsumer(rheo.Route(handlers...), &rheo.ConsumerOptions{Concurrency: 1}).Drain(t.Context())
	must(t, err)
}

func sendReminder(context.Context, *rheo.Delivery, Message) error { return nil }

func signUp(ctx context.Context, tx *sql.Tx, mail *jobs.Table[*sql.Tx], user string, message Message) error {
	if _, _, err := mail.InsertTx(ctx, tx, Welcome.New(user, message), 0); err != nil {
		return err
	}
	_, _, err := mail.InsertAtTx(ctx, tx, Reminder.New(user, message), time.Now().AddDate(0, 0, 3))
	return err
}

func TestSignUp(t *testing.T) {
	ctx := t.Context()
	s := newService(t)
	must(t, s.txs.Run(ctx, func(tx *sql.Tx) error { return signUp(ctx, tx, s.mail, "alice", Message{}) }))
	err := s.txs.Run(ctx, func(tx *sql.Tx) error {
		must(t, signUp(ctx, tx, s.mail, "bob", Message{}))
		return errors.New("roll back")
	})
	expect(t, err, "roll back")
	welcome := Welcome.Handle(sendWelcome)
	reminder := Reminder.Handle(sendReminder)

	drain(t, s.mail, welcome, reminder)
	expect(t, listJobs(t, s.mail, jobs.Succeeded), "welcome alice")
	expect(t, listJobs(t, s.mail, jobs.Queued), "reminder alice")

	rheotest.Advance(t, s.client, 73*time.Hour) // three days, even if the clocks go back
	drain(t, s.mail, welcome, reminder)
	expect(t, listJobs(t, s.mail, jobs.Succeeded), "reminder alice, welcome alice")
}

func TestSignUpInsertsJobs(t *testing.T) {
	client, db := sqlitestoretest.New(t, "sqlite")
	mail, err := jobs.Open(t.Context(), client, sqlitestore.NewTransactor(db), "mail", nil)
	must(t, err)
	tx, err := db.BeginTx(t.Context(), nil)
	must(t, err)
	defer func() { _ = tx.Rollback() }()

	must(t, signUp(t.Context(), tx, mail, "bob", Message{To: "bob@example.org"}))

	reminder := rheotest.RequireInsertedTx(t, mail, tx, Reminder)
	if reminder.Args.To != "bob@example.org" || time.Until(reminder.RunAt) < 48*time.Hour {
		t.Errorf("got %+v", reminder)
	}
}

func TestInsertMany(t *testing.T) {
	ctx := t.Context()
	s := newService(t)
	mail := s.mail
	addresses := map[string]string{"alice": "alice@example.org", "bob": "bob@example.org"}

	var requests []jobs.Request
	for user, address := range addresses {
		requests = append(requests, jobs.Request{Event: Newsletter.New(user, Message{To: address})})
	}
	inserted, err := mail.InsertMany(ctx, requests)

	must(t, err)
	expect(t, len(inserted), "2")
	expect(t, listJobs(t, s.mail, jobs.Queued), "newsletter alice, newsletter bob")
}

func TestUniqueJobAndCancel(t *testing.T) {
	ctx := t.Context()
	s := newService(t)
	mail := s.mail
	job := Welcome.New("alice", Message{})
	insert := func() (string, bool) {
		id, isNew, err := mail.Insert(ctx, jobs.Unique(job), 0)
		must(t, err)
		return id, isNew
	}
	first, _ := insert()
	second, isNew := insert()
	expect(t, second, first)
	expect(t, isNew, "false")

	found, err := mail.CancelKey(ctx, "alice")
	must(t, err)
	expect(t, found, "true")
	_, isNew = insert()
	expect(t, isNew, "true")
}

func export(ctx context.Context, _ *rheo.Delivery, report Report) error {
	if report.Pages == 0 {
		return errors.New("the report is empty")
	}
	for page := range report.Pages {
		jobs.SetProgress(ctx, fmt.Sprintf("%d of %d pages", page+1, report.Pages))
	}
	return nil
}

var failedReports = make(chan string, 1)

func markFailed(_ context.Context, report Report, failure error) error {
	failedReports <- report.Name + ": " + failure.Error()
	return nil
}

var exportPolicy = rheo.Policy{
	MaxAttempts: 3,
	Timeout:     2 * time.Hour,
	RetryDelay:  func(attempt int, err error) time.Duration { return time.Duration(attempt) * time.Minute },
	OnLastFailure: func(ctx context.Context, d *rheo.Delivery, failure error) error {
		report, err := Export.Decode(d.Event)
		if err != nil {
			return err
		}
		return markFailed(ctx, report, failure)
	},
}

func TestExportPolicy(t *testing.T) {
	handler := rheo.Route(Export.Handle(export).With(exportPolicy))
	job := Export.New("alice", Report{Name: "orders"})
	result := rheotest.HandleWith(t, handler, job, &rheotest.Options{Attempt: 2, HandlerTimeout: 2 * time.Hour})
	expect(t, result, "retry after 2m0s: the report is empty")
	expect(t, len(failedReports), "0")

	result = rheotest.HandleWith(t, handler, job, &rheotest.Options{Attempt: 3, HandlerTimeout: 2 * time.Hour})
	expect(t, result, "reject: the report is empty")
	expect(t, <-failedReports, "orders: the report is empty")
}

func runWorkers(ctx context.Context, mail, exports *jobs.Table[*sql.Tx]) error {
	sendMail := rheo.Route(Welcome.Handle(sendWelcome), Reminder.Handle(sendReminder))
	runExports := rheo.Route(Export.Handle(export).With(exportPolicy))
	return rheo.RunAll(ctx,
		mail.NewConsumer(sendMail, &rheo.ConsumerOptions{Concurrency: 20}),
		exports.NewConsumer(runExports, &rheo.ConsumerOptions{Concurrency: 2}),
	)
}

func logFailures(next rheo.Handler) rheo.Handler {
	return func(ctx context.Context, d *rheo.Delivery) error {
		err := next(ctx, d)
		if rheo.IsFailure(err) {
			log.Printf("%s job %s failed in attempt %d: %v", d.Type, d.ID, d.Attempt, err)
		}
		return err
	}
}

func TestMiddlewareKeepsTheOutcome(t *testing.T) {
	handler := logFailures(rheo.Route(Export.Handle(export)))
	expect(t, rheotest.Handle(t, handler, Export.New("bob", Report{})).Err, "the report is empty")
}

func TestTwoQueues(t *testing.T) {
	ctx := t.Context()
	s := newService(t)
	_, _, err := s.mail.Insert(ctx, Welcome.New("alice", Message{}), 0)
	must(t, err)
	id, _, err := s.exports.Insert(ctx, Export.New("alice", Report{Pages: 200}), 0)
	must(t, err)
	_, _, err = s.exports.Insert(ctx, Export.New("bob", Report{}), 0)
	must(t, err)

	runUntilCleanup(t, func(ctx context.Context) error { return runWorkers(ctx, s.mail, s.exports) })
	await.Until(t, "each job has had an attempt", func() bool {
		return listJobs(t, s.mail, jobs.Succeeded) == "welcome alice" &&
			listJobs(t, s.exports, jobs.Succeeded) == "export alice" && listJobs(t, s.exports, jobs.Retrying) == "export bob"
	})
	job, err := s.exports.Get(ctx, id)
	must(t, err)
	expect(t, job.Progress, "200 of 200 pages")
}

func TestPeriodicJobRunsAtStart(t *testing.T) {
	s := newService(t)
	mail := s.mail

	hourly := rheo.StartingNow(rheo.Every(time.Hour))
	mail.Repeat("digest", hourly, jobs.Unique(Digest.New("digest", struct{}{})))

	sendDigest := func(context.Context, *rheo.Delivery, struct{}) error { return nil }
	consumer := mail.NewConsumer(rheo.Route(Digest.Handle(sendDigest)), nil)
	runUntilCleanup(t, func(ctx context.Context) error { return rheo.RunAll(ctx, consumer) })
	await.Until(t, "the digest has run", func() bool { return listJobs(t, s.mail, jobs.Succeeded) != "" })
}

func TestPriorities(t *testing.T) {
	ctx := t.Context()
	s := newService(t)
	client := s.client
	txs := s.txs
	message := Message{To: "alice@example.org"}

	options := &jobs.Options{Priorities: []jobs.Priority{jobs.High, jobs.Low}}
	mail, err := jobs.Open(ctx, client, txs, "mail", options)
	must(t, err)

	limit := &rheo.GroupConfig{Rate: rheo.Rate{Events: 100, Per: time.Second}}
	_, err = client.Stream("mail:low").EnsureGroup(ctx, "workers", limit)
	must(t, err)

	newsletter := jobs.Request{Event: jobs.WithPriority(Newsletter.New("bob", message), jobs.Low)}
	_, err = mail.InsertMany(ctx, slices.Repeat([]jobs.Request{newsletter}, 3))
	must(t, err)
	_, _, err = mail.Insert(ctx, jobs.WithPriority(Reset.New("alice", message), jobs.High), 0)
	must(t, err)

	var streams []string
	record := func(_ context.Context, d *rheo.Delivery, _ Message) error {
		streams = append(streams, d.Stream)
		return nil
	}
	drain(t, mail, Reset.Handle(record), Newsletter.Handle(record))
	slices.Sort(streams) // package jobs tests the order, which depends on which class fetches first
	expect(t, streams, "[mail:high mail:low mail:low mail:low]")
}

func summarize(ctx context.Context, d *rheo.Delivery, _ struct{}) error {
	batch := jobs.BatchOf(d.Event)
	jobs.SetResult(ctx, fmt.Sprintf("%d sent, %d failed, %d cancelled", batch.Succeeded, batch.Failed, batch.Cancelled))
	return nil
}

func TestBatch(t *testing.T) {
	ctx := t.Context()
	s := newService(t)
	mail := s.mail
	var requests []jobs.Request
	for _, address := range []string{"alice@example.org", "bob@example.org", "carol@example.org", ""} {
		requests = append(requests, jobs.Request{Event: Newsletter.New(address, Message{To: address})})
	}

	id, memberIDs, err := mail.InsertBatch(ctx, requests, Summary.New("spring-sale", struct{}{}))

	must(t, err)
	expect(t, s.getJob(t, id).Status, "waiting")
	_, err = mail.Cancel(ctx, memberIDs[0])
	must(t, err)
	send := func(_ context.Context, _ *rheo.Delivery, message Message) error {
		if message.To == "" {
			return rheo.Reject(errors.New("no address"))
		}
		return nil
	}
	drain(t, mail, Newsletter.Handle(send), Summary.Handle(summarize))
	expect(t, s.getJob(t, id).Result, "2 sent, 1 failed, 1 cancelled")
}
