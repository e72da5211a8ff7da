package filestore

import (
	"context"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Pending implements [rheo.Store]. It leaves out changes that are not on disk yet.
func (f *fileStore) Pending(ctx context.Context, r store.PendingRequest) ([]store.PendingEvent, error) {
	d, err := f.beginCall(ctx)
	if err != nil {
		return nil, err
	}
	defer f.endCall()
	g, err := d.findGroup(r.Stream, r.Group)
	if err != nil {
		return nil, err
	}
	now := d.currentTime()
	var page []store.PendingEvent
	for p, pr := range g.progress {
		pr.mu.Lock()
		if pr.blocked != nil && pr.storedLedger().Rows().Count > 0 { // the commit may change them
			pr.mu.Unlock()
			if err := pr.lockUnblocked(ctx); err != nil {
				return nil, err
			}
		}
		page, err = storekit.PendingWithRows(ctx, page, r, p, pr.storedLedger(), storedRows(d.db, pr), now)
		pr.mu.Unlock()
		if err != nil {
			return nil, err
		}
	}
	return page, nil
}
