package dashboard

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
)

// Scheduled events are not in the stream yet, so they need a page of their own. It lists them by due time, and warns if
// due events are not being appended.

type scheduledPage struct {
	Title, Stream string
	Info          scheduleInfo
	Search        search
	Name          string // the form's field besides those of Search
	Rows          []scheduledRow
	Hints         []hint
	Pager         pager
	Jobs          map[string]jobLink // by the event's ID
	JobsWarning   string
}

type scheduledRow struct {
	eventRow
	At        time.Time
	Name      string
	URL       string // the event's own page
	CancelURL string // the confirmation page
}

type scheduleInfo struct{ rheo.ScheduleInfo }

// Warning returns a notice if due events are not being appended, or else "".
func (s scheduleInfo) Warning() string {
	if s.Late < time.Minute {
		return ""
	}
	return "A scheduled event has been due for " + formatDuration(s.Late) + ". Due events are appended only while a consumer of the stream runs."
}

// readScheduleInfo treats a store that doesn't support scheduling as having no scheduled events.
func (d *Dashboard) readScheduleInfo(ctx context.Context, stream string) (scheduleInfo, error) {
	return share(ctx, d, "schedule "+stream, func(ctx context.Context, _ scheduleInfo) (scheduleInfo, error) {
		info, err := d.client.Stream(stream).ScheduleInfo(ctx)
		if errors.Is(err, rheo.ErrUnsupported) {
			err = nil
		}
		return scheduleInfo{info}, err
	})
}

func (v *view) loadScheduled(ctx context.Context) (any, error) {
	page := &scheduledPage{Title: "No scheduled events", Stream: v.Query.Get("stream"), Search: parseSearch(v.Query), Name: v.Query.Get("name")}
	page.Search.isAhead = true
	var err error
	page.Info, err = v.readScheduleInfo(ctx, page.Stream)
	if err != nil || page.Info.Waiting == 0 {
		return page, err
	}
	page.Title = countOf(page.Info.Waiting, "scheduled event")
	if !v.checkSearch(&page.Search) {
		return page, nil
	}
	number, _ := strconv.ParseInt(v.Query.Get("page"), 10, 32)
	current := max(int(number), 1)
	q := page.Search.query(page.Stream)
	if page.Name != "" {
		q.Set("name", page.Name)
	}
	skipped := (current - 1) * maxRows
	pageURL := func(n int) string {
		q.Set("page", strconv.Itoa(n))
		return "scheduled?" + q.Encode()
	}
	page.Rows, err = share(ctx, v.Dashboard, pageURL(current), func(ctx context.Context, _ []scheduledRow) ([]scheduledRow, error) {
		return v.readScheduled(ctx, page, skipped, q.Encode())
	})
	if err == nil && len(page.Rows) == 0 && current == 1 {
		page.Hints = v.explainNoScheduled(ctx, page)
	}
	if current > 1 {
		page.Pager.First = pageURL(1)
		page.Pager.Previous = pageURL(current - 1)
	}
	if len(page.Rows) > maxRows {
		page.Rows = page.Rows[:maxRows]
		page.Pager.Next = pageURL(current + 1)
	}
	if len(page.Rows) > 0 {
		page.Pager.Text = formatNumber(skipped+1) + " to " + formatNumber(skipped+len(page.Rows))
	}
	var ids []string
	for i := range page.Rows {
		ids = append(ids, page.Rows[i].ID)
	}
	var jobsErr error
	page.Jobs, jobsErr = v.findScheduledJobs(ctx, page.Stream, ids...)
	if jobsErr != nil {
		page.JobsWarning = describeUnreadJobs(jobsErr)
	}
	return page, err
}

// readScheduled returns a page of rows, plus one extra row if there is a next page. list is the page's URL query, to
// which the user returns after cancelling an event.
func (d *Dashboard) readScheduled(ctx context.Context, page *scheduledPage, skip int, list string) ([]scheduledRow, error) {
	filter, matches, err := d.parseShownSearch(&page.Search)
	if err != nil {
		return nil, err
	}
	var rows []scheduledRow
	for e, err := range d.client.Stream(page.Stream).Scheduled(ctx, filter) {
		if err != nil || len(rows) > maxRows {
			return rows, err
		}
		if page.Name != "" && e.Name != page.Name || !matches(e.Event) {
			continue
		}
		skip--
		if skip < 0 {
			e.Payload = d.showPayload(e.Event)
			q := scheduledID{page.Stream, e.Key, e.Name}.query()
			q.Set("list", list)
			rows = append(rows, scheduledRow{newEventRow(e.Event, nil), e.At, e.Name, "scheduled-event?" + q.Encode(), cancel + "?" + q.Encode()})
		}
	}
	return rows, nil
}
