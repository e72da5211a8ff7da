package dashboard

import (
	"context"
	"strings"

	"github.com/rheo-go/rheo"
)

// findPage has the streams, groups and events with a name or an ID.
type findPage struct {
	Title, Text string
	Streams     []string
	Groups      []groupID
	Events      []rheo.Event
}

// loadFind looks for what the person has written at the top of a page: a part of a name, or the ID of an event.
func (v *view) loadFind(ctx context.Context) (any, error) {
	if v.StoreError != nil {
		return nil, v.StoreError
	}
	const most = 100
	text := strings.TrimSpace(v.Query.Get("q"))
	page := &findPage{Title: "Find " + formatLine(text), Text: "No stream, group or event has this name or ID."}
	if text == "" {
		page.Title = "Find"
		page.Text = "Write a part of the name of a stream or a group, or the ID of an event."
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
		found, err := rheo.Collect(v.client.Stream(s.Name).Query(ctx, rheo.Filter{IDs: []string{text}}, &rheo.QueryOptions{Limit: most}))
		if err != nil {
			return nil, err
		}
		page.Events = append(page.Events, found...)
	}
	if len(page.Streams)+len(page.Groups)+len(page.Events) > 0 {
		page.Text = ""
	}
	return page, nil
}

// String returns the group as the pages name it.
func (id groupID) String() string { return id.Stream + " / " + id.Group }
