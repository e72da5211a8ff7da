package guides

import (
	"errors"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/rheowatermill"
)

func TestWatermill(t *testing.T) {
	client := rheotest.New(t, "orders", "invoices")
	must(t, publishOrder(t.Context(), client.Stream("orders"), Order{ID: "o-1"}))
	router, err := message.NewRouter(message.RouterConfig{}, watermill.NopLogger{})
	must(t, err)
	handle := message.PassthroughHandler

	publisher := rheowatermill.NewPublisher(client, nil)
	subscriber := rheowatermill.NewSubscriber(client, rheowatermill.SubscriberConfig{Group: "billing"})
	router.AddHandler("invoices", "orders", subscriber, "invoices", publisher, handle)

	ended := make(chan error, 1)
	go func() { ended <- router.Run(t.Context()) }()
	receiver := rheo.NewReceiver(newGroup(t, client.Stream("invoices"), "test"), nil)
	defer receiver.Close()
	invoices, err := receiver.Receive(t.Context(), 1)
	must(t, errors.Join(err, router.Close(), <-ended, subscriber.Close()))
	expect(t, invoices[0].ID, "o-1/placed")
}
