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

func encodeReceipt(receipt *Receipt) ([]byte, error) { return protojson.Marshal(receipt) }

func decodeReceipt(payload []byte) (*Receipt, error) {
	receipt := new(Receipt)
	return receipt, protojson.Unmarshal(payload, receipt)
}

var ReceiptSent = rheo.NewType[*Receipt]("receipt.sent", rheo.Codec(encodeReceipt, decodeReceipt))

func TestProtobuf(t *testing.T) {
	receipts, sent := newOrders(t), &Receipt{FileName: "a.pdf"}
	must(t, appendPatiently(t.Context(), receipts, ReceiptSent.New("alice", sent)))
	var got *Receipt
	archive := func(_ context.Context, _ *rheo.Delivery, receipt *Receipt) error {
		got = receipt
		return nil
	}
	handler := rheo.Route(ReceiptSent.Handle(archive))

	stored := rheotest.RequireAppended(t, receipts, rheo.Filter{Where: []rheo.Condition{{Field: "payload.fileName", Op: "=", Value: "a.pdf"}}})
	for _, h := range []rheo.Handler{handler, rheo.HandleDecoded(decodeReceipt, archive), rheo.Route(ReceiptSent.HandleWith(rheo.HandleJSON(archive)))} {
		got = nil
		must(t, h(t.Context(), &rheo.Delivery{Event: stored}))
		expect(t, proto.Equal(got, sent), "true")
	}
	must(t, rheo.HandleJSON(archive)(t.Context(), &rheo.Delivery{Event: stored}))
	expect(t, got.GetFileName(), "") // as the guide warns

	newer := &rheo.Delivery{Event: rheo.Event{Type: "receipt.sent", Payload: []byte(`{"dueDate":1}`)}}
	if err := handler(t.Context(), newer); err == nil || !strings.Contains(err.Error(), "dueDate") {
		t.Errorf("with an unknown field: %v", err)
	}
	binary, err := proto.Marshal(sent)
	must(t, err)
	if _, err := receipts.Append(t.Context(), rheo.Event{Payload: binary}); err == nil || !strings.Contains(err.Error(), "protojson") {
		t.Errorf("with bytes: %v", err)
	}
}

func TestCheckOfProtobuf(t *testing.T) {
	receipts := newOrders(t)
	must(t, appendPatiently(t.Context(), receipts,
		rheo.Event{ID: "r-1", Type: "receipt.sent", Payload: []byte(`{"file_name":"a.pdf"}`)}, // protojson reads this spelling, too
		rheo.Event{ID: "r-2", Type: "receipt.sent", Payload: []byte(`{"fileName":"","dueDate":1}`)}))
	discarding := rheo.NewType("receipt.sent", rheo.Codec(encodeReceipt, func(payload []byte) (*Receipt, error) {
		receipt := new(Receipt)
		return receipt, protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(payload, receipt)
	}))
	report, err := discarding.Check(t.Context(), receipts)
	must(t, err)
	expect(t, report, "events checked: 2\n"+`receipt.sent loses the field "dueDate" (count 1, for example "r-2")`)
}
