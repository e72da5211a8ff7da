package browsertest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
)

// TestJobsPicture checks the Jobs page that the README shows. With -screenshots, it saves its pictures.
func TestJobsPicture(t *testing.T) {
	if *screenshots == "" {
		tier.Long(t)
	}
	t.Parallel()
	q := openQueue(t, "sqlite")
	q.reopen("shop")
	q.startShopJobs()
	b := newTab(t, q.startSite().url, lightDesktop)
	b.open("jobs")
	b.see("Live", "waiting", "41 of 60 photos")
	if *screenshots == "" {
		return
	}
	for _, scheme := range []string{"light", "dark"} {
		b.saveTop("readme-jobs", screen{1040, scheme}, ".jobs tbody tr:nth-child(8)", 0)
	}
}

type shopJob struct {
	Album string `json:"album,omitempty"`
	Order int    `json:"order,omitempty"`
	To    string `json:"to,omitempty"`
}

// startShopJobs leaves jobs in most statuses, and two of them running.
func (q *queue) startShopJobs() {
	q.Helper()
	receipt := rheo.NewType[shopJob]("send-receipt")
	reset := rheo.NewType[shopJob]("reset-password")
	resize := rheo.NewType[shopJob]("resize-photos")
	publish := rheo.NewType[shopJob]("publish-catalog")
	newReceipt := func(customer, order int, to string) rheo.Event {
		return receipt.New(fmt.Sprint("customer-", customer), shopJob{Order: order, To: to})
	}
	var done []string
	for n := range 124 {
		done = append(done, q.insert(newReceipt(n, 7000+n, "kim@example.com"), 0))
	}
	failed := q.insert(newReceipt(913, 7124, "lee@example"), 0)
	retrying := q.insert(newReceipt(208, 7125, "noor@example.net"), 0)
	last, members := q.insertBatch(publish.New("spring", shopJob{To: "shop.example.com"}),
		jobs.WithPriority(resize.New("spring", shopJob{Album: "shoes"}), jobs.Low),
		jobs.WithPriority(resize.New("spring", shopJob{Album: "bags"}), jobs.Low))
	urgent := q.insert(jobs.WithPriority(reset.New("customer-42", shopJob{To: "ada@example.com"}), jobs.High), 0)
	q.insert(rheo.NewType[shopJob]("ask-for-review").New("customer-77", shopJob{Order: 7018}), 3*time.Hour)

	work := func(ctx context.Context, _ *rheo.Delivery, job shopJob) error {
		progress := map[string]string{"shoes": "41 of 60 photos", "bags": "12 of 85 photos"}[job.Album]
		switch {
		case job.Order == 7124:
			return rheo.Reject(errors.New("the address is not valid"))
		case job.Order == 7125:
			return errors.New("451 try again later")
		case progress != "":
			jobs.SetProgress(ctx, progress)
			<-q.Context().Done()
		}
		return nil
	}
	policy := rheo.Policy{RetryDelay: func(attempt int, _ error) time.Duration { return time.Duration(attempt/3) * time.Hour }}
	q.run(rheo.Route(jobs.Handle(q.table, receipt, work, policy), jobs.Handle(q.table, reset, work, policy), jobs.Handle(q.table, resize, work, policy)))
	q.awaitStatus(jobs.Succeeded, append(done, urgent)...)
	q.awaitStatus(jobs.Failed, failed)
	q.awaitStatus(jobs.Retrying, retrying)
	q.awaitProgress(members[0])
	q.awaitProgress(members[1])

	const backdate = "UPDATE rheo_jobs SET run_at = run_at - ? WHERE id = ?"
	ages := map[string]int{last: 48, members[0]: 49, members[1]: 49, retrying: 131, failed: 207} // in seconds
	for _, id := range done {
		ages[id] = 322
	}
	for id, age := range ages {
		_, err := q.db.ExecContext(q.Context(), backdate, age*1_000_000, id)
		must(q.T, err)
	}
}
