package guides

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/sourcecontextpb"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

// Receipt stands for a generated message. The name of its field has two words.
type Receipt = sourcecontextpb.SourceContext

func publishReceipt(ctx context.Context, receipts *rheo.Stream, receipt *Receipt) error {
	payload, err := protojson.Marshal(receipt)
	if err != nil {
		return err
	}
	_, err = receipts.Append(ctx, rheo.Event{Type: "receipt.sent", Payload: payload})
	return err
}

func decodeReceipt(payload []byte) (*Receipt, error) {
	receipt := new(Receipt)
	return receipt, protojson.Unmarshal(payload, receipt)
}

func TestProtobuf(t *testing.T) {
	receipts, sent := newOrders(t), &Receipt{FileName: "a.pdf"}
	must(t, publishReceipt(t.Context(), receipts, sent))
	var got *Receipt
	archive := func(_ context.Context, _ *rheo.Delivery, receipt *Receipt) error {
		got = receipt
		return nil
	}

	handler := rheo.HandleDecoded(decodeReceipt, archive)

	stored := rheotest.RequireAppended(t, receipts, rheo.Filter{Where: []rheo.Condition{{Field: "payload.fileName", Op: "=", Value: "a.pdf"}}})
	must(t, handler(t.Context(), &rheo.Delivery{Event: stored}))
	expect(t, proto.Equal(got, sent), "true")
	must(t, rheo.HandleJSON(archive)(t.Context(), &rheo.Delivery{Event: stored}))
	expect(t, got.GetFileName(), "") // as the guide warns

	newer := &rheo.Delivery{Event: rheo.Event{Payload: []byte(`{"dueDate":1}`)}}
	if err := handler(t.Context(), newer); err == nil || !strings.Contains(err.Error(), "dueDate") {
		t.Errorf("with an unknown field: %v", err)
	}
	binary, err := proto.Marshal(sent)
	must(t, err)
	if _, err := receipts.Append(t.Context(), rheo.Event{Payload: binary}); err == nil || !strings.Contains(err.Error(), "protojson") {
		t.Errorf("with bytes: %v", err)
	}
}
