package storehook

import "context"

type omitPayloadsKey struct{}

// AllowOmittedPayloads marks a call of Store.Read whose caller only compares the events with a filter that ignores
// payloads. The store may then return any bytes in place of a payload, and may include erased events.
func AllowOmittedPayloads(ctx context.Context) context.Context {
	return context.WithValue(ctx, omitPayloadsKey{}, true)
}

// MayOmitPayloads reports whether ctx comes from [AllowOmittedPayloads].
func MayOmitPayloads(ctx context.Context) bool { return ctx.Value(omitPayloadsKey{}) != nil }

type piecesKey struct{}

// AllowPieces marks an append in a transaction that may take several statements if that is faster.
func AllowPieces(ctx context.Context) context.Context {
	return context.WithValue(ctx, piecesKey{}, true)
}

// MayUsePieces reports whether ctx comes from [AllowPieces].
func MayUsePieces(ctx context.Context) bool { return ctx.Value(piecesKey{}) != nil }
