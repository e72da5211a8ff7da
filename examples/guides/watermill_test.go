package guides

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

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

func addListener(
	router *message.Router, client *rheo.Client, name, topic string, listen message.NoPublishHandlerFunc,
) {
	subscriber := rheowatermill.NewSubscriber(client, rheowatermill.SubscriberConfig{Group: name})
	router.AddConsumerHandler(name, topic, subscriber, listen)
}

func TestEachWatermillListenerGetsEveryMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := rheotest.New(t, "orders")
		for i := range 20 {
			must(t, publishOrder(t.Context(), client.Stream("orders"), Order{ID: fmt.Sprint("o-", i)}))
		}
		router, err := message.NewRouter(message.RouterConfig{}, watermill.NopLogger{})
		must(t, err)
		var mailed, indexed atomic.Int64
		countIn := func(n *atomic.Int64) message.NoPublishHandlerFunc {
			return func(*message.Message) error {
				n.Add(1)
				return nil
			}
		}
		sendMail := countIn(&mailed)
		updateIndex := countIn(&indexed)

		addListener(router, client, "mail", "orders", sendMail)
		addListener(router, client, "search", "orders", updateIndex)

		ended := make(chan error, 1)
		go func() { ended <- router.Run(t.Context()) }()
		time.Sleep(time.Minute)
		must(t, errors.Join(router.Close(), <-ended))
		expect(t, mailed.Load(), "20")
		expect(t, indexed.Load(), "20")
	})
}
