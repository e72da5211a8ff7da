package filestore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/store"
)

// This file forwards [store.LimitKeeper] calls through the socket, as socket_methods.go does for other calls.

type limitRequest struct {
	store.ReadLimitsRequest
	Swaps        []store.LimitSwap  `json:",omitzero"`
	Announcement store.Announcement `json:",omitzero"`
}

func (f *fileStore) callLimitKeeper(ctx context.Context, r *request) (out reply, err error) {
	group := r.Limits.LimitGroup
	switch r.Method {
	case "ReadLimits":
		out.Limits, out.Now, err = f.ReadLimits(ctx, r.Limits.ReadLimitsRequest)
	case "SwapLimits":
		out.Stored, err = f.SwapLimits(ctx, group, r.Limits.Swaps)
	case "RemoveLimits":
		var removed int
		removed, err = f.RemoveLimits(ctx, group, r.Limit)
		out.Count = int64(removed)
	case "AnnounceLimits":
		err = f.AnnounceLimits(ctx, group, r.Limits.Announcement)
	}
	return out, err
}

func newLimitRequest(method string, g store.LimitGroup) *request {
	r := &request{Method: method}
	r.Limits.LimitGroup = g
	return r
}

func (j *joinedStore) ReadLimits(ctx context.Context, r store.ReadLimitsRequest) ([]store.LimitRecord, time.Time, error) {
	out, err := j.callOwner(ctx, &request{Method: "ReadLimits", Limits: limitRequest{ReadLimitsRequest: r}})
	return out.Limits, out.Now, err
}

func (j *joinedStore) SwapLimits(ctx context.Context, g store.LimitGroup, swaps []store.LimitSwap) ([]bool, error) {
	r := newLimitRequest("SwapLimits", g)
	r.Limits.Swaps = swaps
	out, err := j.callOwner(ctx, r)
	return out.Stored, err
}

func (j *joinedStore) RemoveLimits(ctx context.Context, g store.LimitGroup, limit int) (int, error) {
	r := newLimitRequest("RemoveLimits", g)
	r.Limit = limit
	out, err := j.callOwner(ctx, r)
	return int(out.Count), err
}

func (j *joinedStore) AnnounceLimits(ctx context.Context, g store.LimitGroup, a store.Announcement) error {
	r := newLimitRequest("AnnounceLimits", g)
	r.Limits.Announcement = a
	_, err := j.callOwner(ctx, r)
	return err
}
