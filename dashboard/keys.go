package dashboard

import "slices"

// keyRow says why the events of a key, a type or the whole group are waiting. A key can be throttled, failing and
// backed up all at once, and still gets only one row.
type keyRow struct {
	Field, Value string // as in failingRow
	Limits       []limitRow
	Failing      *failingRow
	First        *pendingEvent // the event that the key's other events are waiting for
	Offers       []offer
}

type keyRows []*keyRow

func (rows *keyRows) findOrAdd(field, value string) *keyRow {
	for _, row := range *rows {
		if row.Field == field && row.Value == value {
			return row
		}
	}
	row := &keyRow{Field: field, Value: value}
	*rows = append(*rows, row)
	return row
}

func (r *keyRow) addOffers(offers []offer) {
	for _, o := range offers {
		if !slices.ContainsFunc(r.Offers, func(known offer) bool { return known.Label == o.Label }) {
			r.Offers = append(r.Offers, o)
		}
	}
}

func mergeKeys(limits []limitRow, failing []failingRow, busy []*pendingEvent) (rows keyRows) {
	for _, limit := range limits {
		field := "key"
		if limit.Key == "" {
			field = "the whole group"
		}
		row := rows.findOrAdd(field, limit.Key)
		row.Limits = append(row.Limits, limit)
		row.addOffers(limit.Offers)
	}
	for _, f := range failing {
		row := rows.findOrAdd(f.Field, f.Value)
		row.Failing = &f
		row.addOffers(f.Offers)
	}
	for _, e := range busy {
		rows.findOrAdd("key", e.Key).First = e
	}
	return rows
}
