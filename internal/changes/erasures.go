package changes

import "github.com/rheo-go/rheo/store"

// AddErasures applies [store.HistoryChange].Erasures to a history.
func AddErasures(h *store.History, changed map[int]store.Erasures) {
	for partition, change := range changed {
		stored := h.Erasures[partition]
		if change.Known == 0 || change.Reach > stored.Known {
			stored.Reach = max(stored.Reach, change.Reach)
		}
		stored.Known = max(stored.Known, change.Known)
		if h.Erasures == nil {
			h.Erasures = make(map[int]store.Erasures)
		}
		h.Erasures[partition] = stored
	}
}
