package browsertest

import (
	"bytes"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestNoJobs(t *testing.T) {
	t.Parallel()
	client := rheo.New(memstore.New(nil), nil)
	_, err := client.EnsureStream(t.Context(), "orders", nil)
	must(t, err)
	s := startSite(t, client, dashboard.Options{User: asNadia})
	s.get("").shows(http.StatusOK).hides("Jobs")
	s.get("find?q=orders/1").shows(http.StatusOK).hides("Jobs", "jobs")
	s.get("jobs").shows(http.StatusNotFound, "no stream has jobs")
	s.get(jobPath("orders/1")).shows(http.StatusNotFound)
}

func TestSearchJobs(t *testing.T) {
	t.Parallel()
	onSQLStores(t, func(q *queue) {
		done := q.finish(newExport("acme", export{Customer: 1}), newExport("globex", export{Customer: 2}))
		later := q.insert(newExport("acme", export{Customer: 1}), 48*time.Hour)
		mail, _, err := q.openTable("mail").Insert(q.Context(), rheo.Event{Type: "notify", Key: "customer-1"}, time.Hour)
		must(q.T, err)
		q.openTable("retry")
		s := q.startSite()
		s.get("").follow("Jobs").shows(http.StatusOK, "2 queued", "2 succeeded", "0 failed").hides("all that match…")
		tomorrow := url.QueryEscape(time.Now().Add(24 * time.Hour).Format(time.RFC3339))
		for search, want := range map[string][]string{
			"":                                    {later, mail, done[1], done[0]},
			"stream=mail":                         {mail},
			"stream=exports&group=workers":        {later, done[1], done[0]},
			"status=succeeded":                    {done[1], done[0]},
			"status=failed,queued":                {later, mail},
			"type=notify":                         {mail},
			"key=customer-1":                      {later, mail, done[0]},
			"since=" + tomorrow:                   {later},
			"key=customer-1&before=" + tomorrow:   {mail, done[0]},
			"field=payload.customer&op==&value=2": {done[1]},
			"field=metadata.tenant&op==&value=acme&status=queued": {later},
			"field=timestamp&op=in&value=2020-01-01T00:00:00Z":    nil,
			"stream=&status=&type=&key=nobody&field=&op==&value=": nil,
		} {
			if got := s.get("jobs?" + search).shows(http.StatusOK).listJobs(); !slices.Equal(got, want) {
				q.Errorf("%q finds %q, want %q", search, got, want)
			}
		}
		s.get("jobs?stream=exports&status=queued&key=customer-1").shows(http.StatusOK, "1 queued", "1 succeeded",
			"rheo jobs exports --status queued --key customer-1", "Cancel all that match…").
			follow("Retry all that match…").shows(http.StatusOK, "Run 1 job now?", "becomes due at once")
		s.get("jobs?status=running").hides("Retry all")
		s.get("jobs?stream=retry&key=a").shows(http.StatusOK, "rheo jobs --key a -- retry")
		s.get("jobs?type=notify").shows(http.StatusOK, "1 queued", "0 succeeded", "1 job")
		s.get("jobs?field=metadata.tenant&op==&value=acme&status=queued").shows(http.StatusOK, "1 queued", "1 succeeded", "1 job")
		s.get("jobs?field=payload.customer&op==&value=3").shows(http.StatusOK, "No job matches.", `put the value in quotes: "3"`)

		for search, mistake := range map[string]string{
			"since=teatime": "teatime", "status=done": "done", "field=total&op==&value=1": "payload.total", "field=&op==&value=1": "needs a field",
			"after=nonsense": "cursor", "error=refused": "only dead letters", "field=timestamp&op=in&value=soon": "soon",
		} {
			s.get("jobs?"+search).shows(http.StatusBadRequest, mistake, "Due since").hides("all that match", "invalid: ", "find jobs")
		}
		s.get("jobs?stream=exprots").shows(http.StatusNotFound, "exprots", "Due since")
	})
}

func TestPageThroughJobs(t *testing.T) {
	t.Parallel()
	onSQLStores(t, func(q *queue) {
		var want []string
		for n := range 230 {
			id := q.insert(newExport("acme", export{Customer: n % 2}), 0)
			if n%2 == 1 {
				want = append(want, id)
			}
		}
		slices.Reverse(want)
		unchanged := func(e rheo.Event) []byte { return e.Payload }
		for _, options := range []dashboard.Options{{}, {ShowPayload: unchanged}} {
			page := startSite(q.T, q.client, options).get("jobs?field=payload.customer&op==&value=1")
			got := page.listJobs()
			pages := 1
			if options.ShowPayload == nil {
				page.shows(http.StatusOK, "115 queued", "first115 jobs")
			} else {
				page.shows(http.StatusOK, "50+ queued", "at least 50 jobs")
			}
			for ; strings.Contains(page.body, "Earlier jobs"); pages++ {
				page = page.follow("Earlier jobs")
				got = append(got, page.listJobs()...)
			}
			if !slices.Equal(got, want) || pages != 3 {
				q.Errorf("%d pages list %d jobs, want 3 pages with %d", pages, len(got), len(want))
			}
		}
	})
}

func TestBacklogWithoutRows(t *testing.T) {
	t.Parallel()
	onSQLStores(t, func(q *queue) {
		e := newExport("acme", export{Customer: 1})
		e.ID = "a/b#c?d=e&f +é"
		_, err := q.table.Stream().Append(q.Context(), e, newExport("acme", export{Customer: 2}))
		must(q.T, err)
		s := q.startSite()
		list := s.get("jobs?stream=exports").shows(http.StatusOK, "0 queued", "exports has a backlog of 2 jobs")
		list.follow("Cancel all that match…").shows(http.StatusOK, "Cancel 2 jobs?")

		found := s.get("find?q=" + url.QueryEscape("exports/"+e.ID))
		job := found.follow("export<").shows(http.StatusOK, "export queued", "The job has not started yet", "rheo jobs show 'exports/"+e.ID+"'")
		s.confirm(job.follow("Cancel the job…").shows(http.StatusOK, "Cancel 1 job?")).shows(http.StatusOK, "1 job was cancelled.", "export cancelled")
		q.startWorkers()
		q.awaitIdle()
		if q.countRuns("customer-1") != 0 || q.countRuns("customer-2") != 1 {
			q.Errorf("the jobs have run %v times", q.runs)
		}
	})
}

func TestJobPage(t *testing.T) {
	t.Parallel()
	onSQLStores(t, func(q *queue) {
		large := strings.Repeat("<row>,é\r\n", 300_000)
		const binary = "\x1f\x8b\x00\xff<script>"
		q.setResult("customer-2", large)
		q.setResult("customer-3", binary)
		ids := q.finish(
			newExport("acme", export{Customer: 1, Email: "ada@example.com", Errors: []string{"first\x1b[31m", "second\nline"}}),
			newExport("acme", export{Customer: 2}), newExport("acme", export{Customer: 3}),
		)
		s := q.startSite()
		job := s.get(jobPath(ids[0])).shows(http.StatusOK, "export succeeded", "Attempt 1 started", "Attempt 3 started", "took ", "in worker-6c9f7d4b8-x2x4k",
			`first\u001b[31m`, "second\nline", "s3://exports/customer-1.csv", `"email": "ada@example.com"`, "tenantacme", "Queueexports")
		job.follow("Its event").shows(http.StatusOK, "the job").follow("See the job").shows(http.StatusOK, ids[0])
		job.follow("Its trace").shows(http.StatusOK, "the job").follow("See the job").shows(http.StatusOK, ids[0])
		if got := job.follow("Jobs with this key").listJobs(); !slices.Equal(got, ids[:1]) {
			q.Errorf("the key has the jobs %q", got)
		}
		s.get("find?q=customer-1").follow("All jobs with this key").shows(http.StatusOK, "1 succeeded")

		page := s.get(jobPath(ids[1])).shows(http.StatusOK, "<row>,é\n<row>")
		if all := page.follow("See all 3,000,000 bytes"); all.body != large || len(page.body) > 100_000 {
			q.Errorf("the page has %d bytes, and the whole result %d", len(page.body), len(all.body))
		}
		if file := s.get(jobPath(ids[2])).follow("Download 12 bytes"); file.body != binary || file.header.Get("Content-Type") != "application/octet-stream" {
			q.Errorf("the download is %q, of the type %s", file.body, file.header.Get("Content-Type"))
		}
		for _, id := range []string{"exports/nothing", "", "\x00\xff"} {
			s.get(jobPath(id)).shows(http.StatusNotFound, "no job has the ID").hides("sql:")
		}

		_, err := q.table.Stream().Erase(q.Context(), rheo.Filter{Keys: []string{"customer-1"}})
		must(q.T, err)
		s.get(jobPath(ids[0])).shows(http.StatusOK, "has been erased").hides("ada@", "customer-1", "second", "Run again", "Its event")
		s.get("jobs").shows(http.StatusOK, "erased").hides("ada@", "customer-1")
		s.get("job-data?part=arguments&id=" + url.QueryEscape(ids[0])).hides("ada@")
	})
}

func TestMaskedJobs(t *testing.T) {
	t.Parallel()
	onSQLStores(t, func(q *queue) {
		const secret = "ada@example.com"
		q.setResult("customer-1", "sent to "+secret)
		q.setResult("customer-2", `{"to":"`+secret+`"}`)
		q.setResult("customer-3", "\xff"+secret)
		ids := q.finish(newExport("acme", export{Customer: 1, Email: secret}), newExport("acme", export{Customer: 2}), newExport("acme", export{Customer: 3}))
		s := startSite(q.T, q.client, dashboard.Options{User: asNadia, ShowPayload: func(e rheo.Event) []byte {
			if e.Stream != "exports" || e.Type != "export" || e.Metadata["tenant"] != "acme" {
				q.Errorf("ShowPayload has received %+v", e)
			}
			return bytes.ReplaceAll(e.Payload, []byte(secret), []byte("***"))
		}})
		for path, text := range map[string]string{
			"jobs": `"email": "***"`, "find?q=customer-1": `"email": "***"`,
			jobPath(ids[0]): "sent to ***", jobPath(ids[1]): `"to": "***"`, jobPath(ids[2]): "This result is hidden",
			"job-data?part=arguments&id=" + ids[0]: "***", "job-data?part=result&id=" + ids[0]: "***", "job-data?part=result&id=" + ids[2]: "hidden",
		} {
			s.get(path).shows(http.StatusOK, text).hides(secret)
		}

		const guess = "?stream=exports&field=payload.email&op==&value=" + secret
		s.get("jobs"+guess).shows(http.StatusOK, "No job matches", "0 succeeded", "cannot retry or cancel").hides("rheo jobs")
		if got := s.get("jobs?field=payload.email&op==&value=***").shows(http.StatusOK, "1 succeeded").listJobs(); !slices.Equal(got, ids[:1]) {
			q.Errorf("the masked value finds %q", got)
		}
		form := url.Values{"counted": {"some-job"}}
		for _, action := range []string{"retry-jobs", "cancel-jobs"} {
			s.get(action+guess).shows(http.StatusBadRequest, "cannot select jobs by them")
			s.send(http.MethodPost, action+guess, form, nil).shows(http.StatusBadRequest, "cannot select jobs by them")
		}
		q.expectStatus(jobs.Succeeded, ids...)
	})
}

func TestScheduledJobs(t *testing.T) {
	t.Parallel()
	onSQLStores(t, func(q *queue) {
		first := q.insert(newExport("acme", export{Customer: 1}), time.Hour)
		second := q.insert(newExport("acme", export{Customer: 2}), 2*time.Hour)
		_, err := q.table.Cancel(q.Context(), second)
		must(q.T, err)
		s := q.startSite()
		list := s.get("scheduled?stream=exports").shows(http.StatusOK, "Its job: queued")
		list.follow("Its job was cancelled").shows(http.StatusOK, second, "export cancelled")
		s.get("find?q=customer-2").shows(http.StatusOK, "scheduled for").follow("Its job was cancelled").shows(http.StatusOK, second)
		s.confirm(list.follow("Cancel…").shows(http.StatusOK, "Its job is cancelled too")).shows(http.StatusOK, "The scheduled event and its job were cancelled")
		q.expectStatus(jobs.Cancelled, first)
	})
}

func TestReplayOfJobs(t *testing.T) {
	t.Parallel()
	onSQLStores(t, func(q *queue) {
		cancelled := q.insert(newExport("acme", export{Customer: 1}), 0)
		_, err := q.table.Cancel(q.Context(), cancelled)
		must(q.T, err)
		succeeded := q.insert(newExport("acme", export{Customer: 2}), 0)
		failed := q.insert(newExport("acme", export{Customer: 3, Ends: "rejected"}), 0)
		stop := q.startWorkers()
		q.awaitIdle()
		stop()
		s := q.startSite()
		const replay = "replay?stream=exports&group=workers"
		s.get(replay+"&key=customer-3").shows(http.StatusOK, "Replay 1 event").hides("will not run")
		startSite(q.T, q.client, dashboard.Options{}).get(replay+"&type=export").
			shows(http.StatusOK, "rheo jobs retry exports --group workers --status succeeded --status cancelled --type export")
		q.insert(newExport("acme", export{Customer: 4}), 0) // which the group hasn't reached
		startSite(q.T, q.client, dashboard.Options{}).get(replay+"&type=export").shows(http.StatusOK, "--status cancelled --type export --before ")
		page := s.get(replay).shows(http.StatusOK, "Replay 3 events", "will not run 2 finished jobs")
		s.confirm(page.follow("Run the finished jobs again…").shows(http.StatusOK, "Retry 2 jobs?")).shows(http.StatusOK, "2 jobs were queued")
		q.expectStatus(jobs.Queued, cancelled, succeeded)
		q.expectStatus(jobs.Failed, failed)
	})
}
