package dashboard

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// The group page lists a few keys for each reason to wait. With keys=N in its URL, it lists page N of all of them.

const (
	fewLimits  = 20
	keysOnPage = 50
)

type keyList struct {
	Rows   []*keyRow
	AllURL string // set if Rows leaves out keys and has no pager
	Pager  pager
	// Command resumes a key by its name. It is set if the store may have more limited keys than it can list.
	Command string
}

// keyRow says why the events of a key, a type or the whole group are waiting. A key can be throttled, failing and
// backed up all at once, and still gets only one row.
type keyRow struct {
	Field, Value string // as in failingRow
	Limits       []limitRow
	Failing      *failingRow
	First        *pendingEvent // the event that the key's other events are waiting for
	Offers       []offer
}

func (r *keyRow) addOffers(offers []offer) {
	for _, o := range offers {
		if !slices.ContainsFunc(r.Offers, func(known offer) bool { return known.Label == o.Label }) {
			r.Offers = append(r.Offers, o)
		}
	}
}

// listKeys returns the table of waiting keys. limits are those that were read for the diagnosis.
func (v *view) listKeys(ctx context.Context, g *rheo.GroupInfo, limits []rheo.Limit, pending []pendingEvent, mayGiveUp bool) (keyList, error) {
	const fewOthers = 6
	id := groupID{g.Stream, g.Name}
	failing := v.listFailing(g, pending, mayGiveUp)
	busy := findBusyKeys(pending)
	listURL := "group?" + id.query().Encode() + "&keys="
	var list keyList
	if !v.Query.Has("keys") {
		if len(limits) > fewLimits || len(failing) > fewOthers || len(busy) > fewOthers {
			list.AllURL = listURL + "1#waits"
		}
		list.Rows = mergeKeys(v.listLimits(g, takeFirst(limits, fewLimits)), takeFirst(failing, fewOthers), takeFirst(busy, fewOthers))
		return list, nil
	}
	limits, err := share(ctx, v.Dashboard, "limits "+g.Stream+"\n"+g.Name, func(ctx context.Context, _ []rheo.Limit) ([]rheo.Limit, error) {
		return v.group(id).Limits(ctx, store.MaxBatch)
	})
	if len(limits) >= store.MaxBatch {
		list.Command = v.Command("group resume", []string{g.Stream, g.Name}, "--key", "KEY")
	}
	rows := mergeKeys(v.listLimits(g, limits), failing, busy)
	list.Pager = newPager(len(rows), keysOnPage, v.Query.Get("keys"), func(page string) string { return listURL + page + "#waits" })
	list.Rows = rows[list.Pager.from:list.Pager.to]
	return list, err
}

func takeFirst[T any](list []T, most int) []T { return list[:min(len(list), most)] }

func mergeKeys(limits []limitRow, failing []failingRow, busy []*pendingEvent) (rows []*keyRow) {
	known := make(map[[2]string]*keyRow)
	findOrAdd := func(field, value string) *keyRow {
		id := [2]string{field, value}
		if known[id] == nil {
			known[id] = &keyRow{Field: field, Value: value}
			rows = append(rows, known[id])
		}
		return known[id]
	}
	for _, limit := range limits {
		field := "key"
		if limit.Key == "" {
			field = "the whole group"
		}
		row := findOrAdd(field, limit.Key)
		row.Limits = append(row.Limits, limit)
		row.addOffers(limit.Offers)
	}
	for _, f := range failing {
		row := findOrAdd(f.Field, f.Value)
		row.Failing = &f
		// A paused key keeps the buttons of its pause, because a retry would deliver nothing.
		if !slices.ContainsFunc(row.Limits, func(l limitRow) bool { return l.Kind == rheo.LimitPause }) {
			row.addOffers(f.Offers)
		}
	}
	for _, e := range busy {
		findOrAdd("key", e.Key).First = e
	}
	return rows
}
