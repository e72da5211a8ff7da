package dashboard

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
)

type streamPage struct {
	Title        string
	Info         rheo.StreamInfo
	Scheduled    scheduleInfo
	Keeps        string // describes the retention policy
	Changed      string // describes the last change to the settings
	Advice       string // what to do about the group that is blocking retention
	Warning      string
	Search       search
	Columns      []string // the chosen fields
	ColumnsField formField
	Rows         []eventRow
	Hints        []hint // why nothing matches
	Place        listPlace
	// Newest, Newer and Older are the URLs of other pages of the list, or "".
	Newest, Newer, Older string
	Replays              []link // one per group
	Fields               []string
	Event                *eventView
	Tables               []groupTable // always has exactly one element
	Parts                []partitionShare
	Command              string
	// KeptCommand runs the same search on the retained copies of trimmed events.
	KeptCommand string
}

const maxRows = 40

func (v *view) loadStream(ctx context.Context) (any, error) {
	name := v.Query.Get("stream")
	s := &streamProgress{}
	if known := v.Progress.findStream(name); known != nil {
		s.Groups = known.Groups
	}
	var err error
	s.StreamInfo, err = share(ctx, v.Dashboard, "info "+name, func(ctx context.Context, _ rheo.StreamInfo) (rheo.StreamInfo, error) {
		return v.client.Stream(name).Info(ctx)
	})
	if err != nil {
		return nil, err
	}
	page := &streamPage{
		Title: name, Info: s.StreamInfo, Keeps: describeRetention(&s.Config), Search: parseSearch(v.Query),
		Tables: []groupTable{v.newGroupTable(s, 1)}, Parts: comparePartitions(&s.StreamInfo),
	}
	page.Changed = describeLastChange(s.Config.Revision, s.LastChange)
	page.Advice = "Let the group catch up, or delete it if nobody needs it."
	g := s.findGroup(s.HeldBy)
	if g != nil && g.Paused != "" {
		page.Advice = "The group is paused. Resume it, or delete it if nobody needs it."
	} else if g != nil && g.Retrying > 0 && g.NotReached < s.Overdue {
		page.Advice = "More than a tenth of the old events are waiting in this group. They will be removed once they are finished or given up."
	}
	if g != nil && g.Paused == "" {
		page.Advice += formatPauses(v.readPauses(ctx, g))
	}
	if page.Scheduled, err = v.readScheduleInfo(ctx, name); err != nil {
		return nil, err
	}
	page.Search.Error = "" // only dead letters have one
	page.ColumnsField = formField{Name: "columns", Label: "Show fields", Placeholder: "total, city", Value: v.Query.Get("columns"), List: "fields"}
	page.Columns, err = parseColumns(page.ColumnsField.Value)
	page.ColumnsField.Mistake = explainMistake(err)
	if !page.IsValid() {
		v.status = http.StatusBadRequest
		return page, nil
	}
	if err := v.listEvents(ctx, page); err != nil {
		return nil, err
	}
	if !v.searchesShownPayload(&page.Search) {
		page.KeptCommand = v.Command("query", []string{name}, append(page.Search.flags(), "--kept")...)
		if !page.Search.IsEmpty() && len(page.Rows) > 0 {
			for i := range s.Groups {
				page.Replays = append(page.Replays, linkReplay(s.Groups[i].Name, page.Search.query(name)))
			}
		}
	}
	return page, v.openEvent(ctx, page)
}

func (p *streamPage) IsValid() bool { return p.Search.IsValid() && p.ColumnsField.Mistake == "" }

// linkReplay links to the page that replays the events that q selects.
func linkReplay(group string, q url.Values) link {
	q.Set("group", group)
	return link{group, "replay?" + q.Encode()}
}

func (v *view) listEvents(ctx context.Context, page *streamPage) (err error) {
	page.Place, err = v.findPlace(ctx, page)
	if err != nil {
		return err
	}
	found, err := v.findNewest(ctx, &page.Info, &page.Search, page.Columns, page.Place.until)
	if err != nil {
		return err
	}
	page.Rows = found.shown()
	page.Fields = found.fields()
	if found.hasMore() {
		page.Older = page.urlOf(page.Place.older(&found))
	}
	if page.Place.Number > 1 {
		page.Newer = page.urlOf(page.Place.newer())
	}
	if page.Place.IsOld() {
		page.Newest = page.urlOf(listPlace{})
	} else if len(page.Rows) == 0 {
		page.Hints = v.explainNoMatch(ctx, page)
	}
	page.Command = v.searchCommand(page)
	return nil
}

// openEvent adds the event that the URL names. If that event has been erased or trimmed, the list stays.
func (v *view) openEvent(ctx context.Context, page *streamPage) error {
	text := v.Query.Get("event")
	if text == "" {
		return nil
	}
	at, err := parsePosition(text)
	if err != nil {
		return fmt.Errorf("%w: there is no event %q", rheo.ErrNotFound, text)
	}
	page.Event, err = v.showEvent(ctx, page.Title, at, nil)
	if errors.Is(err, rheo.ErrNotFound) {
		page.Warning = fmt.Sprintf("Partition %d has no event %s. It may have been erased, or removed by retention.", at.Partition, formatNumber(at.Sequence))
		v.status = statusOf(err)
		return nil
	}
	return err
}

// searchCommand returns a command that prints exactly the page's rows, or "" if no command can.
func (v *view) searchCommand(page *streamPage) string {
	if v.searchesShownPayload(&page.Search) || len(page.Rows) == 0 && page.Place.IsOld() {
		return ""
	}
	flags := page.Search.flags()
	if page.Older != "" || page.Place.IsOld() { // the search has more matches
		positions := make([]position, len(page.Rows))
		for i := range page.Rows {
			positions[i] = positionOf(&page.Rows[i].Event)
		}
		flags = append(flags, "--sequence", strings.Join(formatRanges(positions), ","))
	}
	return v.Command("query", []string{page.Title}, flags...)
}

func (p *streamPage) urlOf(place listPlace) string {
	return "stream?" + place.addTo(p.query()).Encode()
}

func (p *streamPage) query() url.Values {
	q := p.Search.query(p.Title)
	if len(p.Columns) > 0 {
		q.Set("columns", p.ColumnsText())
	}
	return q
}

func (*streamPage) MaxRows() int { return maxRows }

func (p *streamPage) ColumnsText() string { return strings.Join(p.Columns, ", ") }

// OverdueWidth returns the percentage of the stream that is past its retention limit but still needed by a group.
func (p *streamPage) OverdueWidth() float64 {
	return round(max(0.5, 100*float64(p.Info.Overdue)/float64(max(1, p.Info.Events))))
}

// URL returns the URL of the current page with e selected.
func (p *streamPage) URL(e *rheo.Event) string {
	q := p.Place.addTo(p.query())
	q.Set("event", positionOf(e).String())
	return "stream?" + q.Encode() + "#event"
}

func (p *streamPage) IsSelected(e *rheo.Event) bool {
	return p.Event != nil && positionOf(&p.Event.Event) == positionOf(e)
}

func (n *newest) fields() []string {
	const few = 5
	var events []rheo.Event
	for _, row := range n.rows[:min(len(n.rows), few)] {
		events = append(events, row.Event)
	}
	return listFields(events...)
}

// listFields returns the payloads' field names, for the search form to suggest.
func listFields(events ...rheo.Event) []string {
	const most = 40
	fields := make(map[string]bool)
	for i := range events {
		var payload any
		if json.Unmarshal(events[i].Payload, &payload) == nil {
			addFields(fields, "payload", payload)
		}
	}
	names := slices.Sorted(maps.Keys(fields))
	return names[:min(len(names), most)]
}

func addFields(fields map[string]bool, name string, value any) {
	const (
		deepest = 3
		longest = 100
	)
	if len(name) > longest || formatLine(name) != name {
		return
	}
	object, ok := value.(map[string]any)
	if !ok || strings.Count(name, ".") > deepest {
		fields[name] = true
		return
	}
	for key, value := range object {
		addFields(fields, name+"."+strings.NewReplacer(`\`, `\\`, ".", `\.`).Replace(key), value)
	}
}

type partitionShare struct {
	Events int64
	Width  float64 // in percent of the largest partition
}

// comparePartitions returns the partitions' sizes if they are clearly skewed, or else nil.
func comparePartitions(s *rheo.StreamInfo) []partitionShare {
	const (
		few    = 100
		most   = 32
		uneven = 2
	)
	shares := make([]partitionShare, len(s.Last))
	largest := int64(1)
	sum := int64(0)
	for i, last := range s.Last {
		n := last - s.First[i] + 1
		shares[i].Events = n
		largest = max(largest, n)
		sum += n
	}
	if sum < few || len(shares) < 2 || len(shares) > most || largest*int64(len(shares)) < uneven*sum {
		return nil
	}
	for i := range shares {
		shares[i].Width = round(max(0.3, float64(shares[i].Events)*99/float64(largest)))
	}
	return shares
}

func describeRetention(c *rheo.StreamConfig) string {
	var limits []string
	if c.MaxAge > 0 {
		limits = append(limits, "are older than "+formatDuration(c.MaxAge))
	}
	if c.MaxEvents > 0 {
		limits = append(limits, "come before the last "+formatNumber(c.MaxEvents))
	}
	if len(limits) == 0 {
		return ""
	}
	return "It removes events that " + strings.Join(limits, " or ") + ", once all groups have finished them."
}
