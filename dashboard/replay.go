package dashboard

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
)

// A replay can redeliver millions of events, so this page lets the user narrow them down with a search, and counts them
// before the user confirms.
//
// The log doesn't change, so the form needs no list of events. It fixes the search's times, and where the group had got to
// in each partition. Only a replay up to the present in an ordered group has no such end, because the replayed events would
// otherwise overwrite the effects of newer ones.

// The parameters of the form's URL, besides those in count.go.
const (
	endField      = "end"    // one for each partition
	numberField   = "number" // of the counted events
	searchedField = "searched"
	changedField  = "changed" // on the page, after a form that was changed
)

type replayPage struct {
	groupID
	Title     string
	Warning   string
	Search    search
	Count     int64
	IsMore    bool // counting timed out, so Count is a lower bound
	Notes     []string
	Hints     []hint
	IsChanged bool
	URL       string
	Command   string
	Skipped   skippedJobs
}

// loadReplay returns the confirmation for a replay. Without a search, it suggests the last hour.
func (v *view) loadReplay(ctx context.Context) (any, error) {
	id := v.groupID()
	info, err := v.group(id).Info(ctx)
	if err != nil {
		return nil, err
	}
	g := &info
	page := &replayPage{groupID: id, Title: "Replay events to " + id.Group, Search: parseSearch(v.Query), IsChanged: v.Query.Has(changedField)}
	at, positionErr := parsePosition(v.Query.Get("event"))
	if positionErr == nil {
		page.Search.Conditions = append(page.Search.Conditions,
			condition{Field: "partition", Op: "=", Value: strconv.Itoa(at.Partition)},
			condition{Field: "sequence", Op: "=", Value: strconv.FormatInt(at.Sequence, 10)})
	}
	if page.Search.IsEmpty() {
		page.Search.Since = "1h"
	}
	if !v.checkSearch(&page.Search) {
		return page, nil
	}
	fixed := page.Search.withFixedTimes()
	isOne := slices.ContainsFunc(fixed.Conditions, func(c condition) bool { return c.Field == "sequence" && c.Op == "=" })
	before, _ := parseTime(fixed.Before) // checkSearch has accepted it
	now := time.Now()
	reachesPresent := !isOne && (before.IsZero() || before.After(now))
	isEndless := reachesPresent && isOrdered(&g.Config)
	endsNow := reachesPresent && !isEndless // the command needs an end too
	filter, err := v.parseReplay(&fixed)
	if err != nil {
		return nil, err
	}
	page.Notes = explainReplay(g, isEndless, v.readPauses(ctx, g).Delaying(filter.Keys...))
	retained, err := v.client.Stream(id.Stream).RetainedSince(ctx)
	if err != nil {
		return nil, err
	}
	if filter.Since.Before(retained) {
		page.Warning = "Retention has removed the events before " + formatTime(retained) + ", so they cannot be replayed."
	}
	hasJobs := slices.Contains(v.Progress.findStream(id.Stream).jobGroups(), id.Group)
	var eventIDs []string
	hasUnreached := false
	hasFuture := endsNow && filter.Since.After(now)
	page.IsMore, err = v.visitReplayed(ctx, g, filter, func(e *rheo.Event) {
		isReached := e.Partition < len(g.Partitions) && e.Sequence <= findLastReached(&g.Partitions[e.Partition])
		isInTime := !endsNow || e.Timestamp.Before(now)
		if !isReached {
			hasUnreached = hasUnreached || isInTime
			return
		}
		hasFuture = hasFuture || !isInTime
		page.Count++
		if hasJobs {
			eventIDs = append(eventIDs, e.ID)
		}
	})
	if err == nil && page.Count == 0 {
		page.Hints = v.explainNoReplay(ctx, page)
	}
	ended := fixed
	if endsNow && !hasFuture {
		ended.Before = now.UTC().Format(time.RFC3339Nano)
	}
	if err == nil && hasJobs {
		page.Skipped = v.describeSkippedJobs(ctx, id, &ended, eventIDs, page.IsMore)
	}
	page.Command = v.replayCommand(g, &ended, hasFuture || hasUnreached && !isEndless)
	if page.Command == "" {
		page.Notes = append(page.Notes, explainMissingCommand(filter.Since.After(now)))
	}
	q := fixed.query(id.Stream)
	q.Set("group", id.Group)
	q.Set(numberField, strconv.FormatInt(page.Count, 10))
	q.Set(searchedField, identifySearch(&page.Search))
	q.Set(stateField, identifyReplaySettings(g))
	q.Set(groupField, identifyGroup(g))
	q.Set(ticketField, string(newTicket()))
	for i := 0; i < len(g.Partitions) && !isEndless; i++ {
		q.Add(endField, strconv.FormatInt(findLastReached(&g.Partitions[i]), 10))
	}
	page.URL = replay + "?" + q.Encode()
	return page, err
}

// replayCommand returns "" if the command has to end where the group has got to, and flags can't say that.
func (v *view) replayCommand(g *rheo.GroupInfo, fixed *search, needsEnd bool) string {
	flags := fixed.flags()
	if needsEnd && len(g.Partitions) > 1 {
		return ""
	}
	if needsEnd {
		flags = append(flags, "--where", fmt.Sprint("sequence <= ", findLastReached(&g.Partitions[0])))
	}
	return v.Command(replay, []string{g.Stream, g.Name}, flags...)
}

func explainMissingCommand(startsInFuture bool) string {
	if startsInFuture {
		return "No command selects exactly these events, because their times are in the future."
	}
	return "No command selects exactly these events, because the group has yet to reach other matches, " +
		"or because some have a time in the future. To get one, set an earlier end."
}

func explainReplay(g *rheo.GroupInfo, isEndless bool, pauses reasons.Pauses) (sentences []string) {
	switch {
	case isEndless:
		sentences = append(sentences, "To keep the order, the replay also includes any later matches that the group receives before you confirm.")
	case isOrdered(&g.Config):
		sentences = append(sentences, "The group is ordered, but later events are not replayed, so these can overwrite newer data.")
	}
	if !pauses.IsEmpty() {
		sentences = append(sentences, formatLine(pauses.String()))
	}
	return sentences
}

func findLastReached(p *rheo.PartitionInfo) int64 { return p.Last - p.NotReached }

func identifySearch(s *search) string { return fingerprint(s.query("").Encode()) }

// identifyReplaySettings covers the settings that decide which events a replay includes.
func identifyReplaySettings(g *rheo.GroupInfo) string {
	return fingerprint(string(g.Config.Ordering) + string(rheo.JSON(g.Config.Filter)))
}

// recountChangedReplay redirects to a new count if the user has edited the search since the last one.
func (v *view) recountChangedReplay(w http.ResponseWriter, r *http.Request) (isChanged bool) {
	sent := parseSearch(r.PostForm)
	if !r.PostForm.Has("since") || identifySearch(&sent) == v.Query.Get(searchedField) {
		return false
	}
	q := sent.query(v.groupID().Stream)
	q.Set("group", v.groupID().Group)
	q.Set(changedField, "yes")
	w.Header().Set("Location", replay+"?"+q.Encode())
	w.WriteHeader(http.StatusSeeOther)
	return true
}

// parseReplay converts a search to a replay filter. The store evaluates that filter, so it can't refer to errors or to
// payloads that Options.ShowPayload transforms.
func (v *view) parseReplay(s *search) (rheo.Filter, error) {
	switch {
	case s.IsEmpty() || s.Error != "":
		return rheo.Filter{}, fmt.Errorf("%w: choose the events to replay by their type, key, time or other fields", rheo.ErrInvalid)
	case v.searchesShownPayload(s):
		return rheo.Filter{}, fmt.Errorf("%w: this dashboard does not show payloads as they are stored, so it cannot replay by their fields; "+
			"choose the events by their type, key, time or metadata", rheo.ErrInvalid)
	}
	return s.filter()
}

// visitReplayed calls visit for each event that a replay selects, reached or not. If that takes too long, it stops and sets
// isMore.
func (v *view) visitReplayed(ctx context.Context, g *rheo.GroupInfo, filter rheo.Filter, visit func(e *rheo.Event)) (isMore bool, err error) {
	const patience = 5 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	filter.Where = append(asConditions(&g.Config.Filter), filter.Where...)
	for e, err := range v.client.Stream(g.Stream).Query(ctx, filter, nil) {
		if errors.Is(err, context.DeadlineExceeded) {
			return true, nil
		}
		if err != nil {
			return false, err
		}
		visit(&e)
	}
	err = visitKept(ctx, v.client.Stream(g.Stream).Group(g.Name), filter, visit)
	if errors.Is(err, context.DeadlineExceeded) {
		return true, nil
	}
	return false, err
}

// visitKept visits the matching events that retention has trimmed from the log, but that the group still has as pending
// events or dead letters.
func visitKept(ctx context.Context, group *rheo.Group, filter rheo.Filter, visit func(e *rheo.Event)) error {
	isKept := make(map[position]bool)
	for e, err := range group.Stream().KeptEvents(ctx, filter) {
		if err != nil {
			return err
		}
		isKept[positionOf(&e)] = true
	}
	if len(isKept) == 0 {
		return nil
	}
	for pending, err := range group.Pending(ctx) {
		if err != nil {
			return err
		}
		if isKept[positionOf(&pending.Event)] {
			visit(&pending.Event)
		}
	}
	for letter, err := range group.DeadLetters(ctx, filter) {
		if err != nil {
			return err
		}
		if isKept[positionOf(&letter.Event)] {
			visit(&letter.Event)
		}
	}
	return nil
}

// asConditions converts a filter to an equivalent list of conditions, so that it can be combined with another filter.
func asConditions(f *rheo.Filter) []rheo.Condition {
	all := slices.Clone(f.Where)
	for field, values := range map[string][]string{"id": f.IDs, "key": f.Keys, "type": f.Types} {
		if len(values) > 0 {
			all = append(all, rheo.Condition{Field: field, Op: "in", Value: values})
		}
	}
	for op, t := range map[string]time.Time{">=": f.Since, "<": f.Before} {
		if !t.IsZero() {
			all = append(all, rheo.Condition{Field: "timestamp", Op: op, Value: t})
		}
	}
	return all
}

func (v *view) runReplay(ctx context.Context, g *rheo.GroupInfo, form url.Values) (result outcome, err error) {
	if form.Get(stateField) != identifyReplaySettings(g) {
		return result, fmt.Errorf("%w: the group's filter or ordering has changed since the count; count again", rheo.ErrConflict)
	}
	search := parseSearch(v.Query)
	filter, err := v.parseReplay(&search)
	if err != nil {
		return result, err
	}
	result.counted, err = strconv.Atoi(form.Get(numberField))
	ends := make([]int64, len(form[endField]))
	for i := 0; i < len(ends) && err == nil; i++ {
		ends[i], err = strconv.ParseInt(form[endField][i], 10, 64)
	}
	if err != nil {
		return result, errIncomplete
	}
	n, err := replayUpTo(ctx, v.group(groupID{g.Stream, g.Name}), filter, ends)
	result.done = int(n)
	if n > 0 { // perform adds the pause of the whole group
		result.more = formatPauses(v.readPauses(ctx, g).Delaying(filter.Keys...).WithoutGroup())
	}
	return result, err
}

// replayUpTo leaves out the events after each partition's end. Without ends, it replays all that match.
func replayUpTo(ctx context.Context, group *rheo.Group, filter rheo.Filter, ends []int64) (total int64, err error) {
	if len(ends) == 0 {
		return group.Replay(ctx, filter)
	}
	for partition, end := range ends {
		part := filter
		part.Where = append(slices.Clone(filter.Where),
			rheo.Condition{Field: "partition", Op: "=", Value: partition}, rheo.Condition{Field: "sequence", Op: "<=", Value: end})
		n, err := group.Replay(ctx, part)
		total += n
		if err != nil && total > n {
			err = fmt.Errorf("%w: only some partitions have been replayed: %w", rheo.ErrAmbiguous, err)
		}
		if err != nil {
			return total, err
		}
	}
	return total, nil
}
