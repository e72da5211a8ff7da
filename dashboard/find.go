package dashboard

import (
	"context"
	"errors"
	"strings"

	"github.com/rheo-go/rheo"
)

type findPage struct {
	Title, Text string
	Streams     []string
	Groups      []groupID
	Jobs        foundJobs
	Periodic    []string // the queues that have a periodic job with the name
	Trace       *traceView
}

// loadFind serves the search box at the top of each page. It matches parts of stream and group names, and the IDs, keys
// and correlation IDs of events and jobs.
func (v *view) loadFind(ctx context.Context) (any, error) {
	if v.StoreError != nil {
		return nil, v.StoreError
	}
	const most = 100
	text := strings.TrimSpace(v.Query.Get("q"))
	page := &findPage{Title: "Find " + formatLine(text), Text: "No stream, group or event has this name, ID or key."}
	if text == "" {
		page.Title = "Find"
		page.Text = "Enter part of a stream or group name, or an event's ID, key or correlation ID."
		return page, nil
	}
	contains := func(name string) bool { return strings.Contains(strings.ToLower(name), strings.ToLower(text)) }
	for _, s := range v.Progress.Streams {
		if contains(s.Name) && len(page.Streams) < most {
			page.Streams = append(page.Streams, s.Name)
		}
		for _, g := range s.Groups {
			if id := (groupID{s.Name, g.Name}); contains(id.String()) && !contains(s.Name) && len(page.Groups) < most {
				page.Groups = append(page.Groups, id)
			}
		}
	}
	trace, err := v.traceText(ctx, text)
	if errors.Is(err, rheo.ErrInvalid) { // the text is not a valid ID or key, so no event matches
		trace = new(traceView)
	} else if err != nil {
		return nil, err
	}
	page.Trace = trace
	page.Jobs = v.findJobsByText(ctx, text)
	found := len(page.Streams) + len(page.Groups) + len(page.Jobs.Rows) + len(trace.Events) + len(trace.Scheduled)
	if found == 0 {
		page.Periodic = v.findPeriodic(ctx, text)
	}
	if found+len(page.Periodic) > 0 {
		page.Text = ""
	} else if trace.Command != "" {
		page.Text = "Nothing was found in the part of the streams that this page has searched."
	}
	return page, nil
}

func (id groupID) String() string { return id.Stream + " / " + id.Group }
