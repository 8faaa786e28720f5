package growth

import (
	"context"
	"fmt"

	"github.com/catga/catga-go/cluster"
)

const sharedTopic = "shared"

var topicOperations = []operation{
	{name: "topic_send", size: 50_000, unit: "topics", note: "Send one message to each topic", run: measureTopicSend},
	{
		name: "topic_read", size: 10_000, unit: "messages", run: measureTopicRead,
		note: "Read a topic 10 times; it retains 10,000",
	},
	{
		name: "follow_one_topic", size: 10_000, unit: "followers", note: "all start together and get 1 stored and 50 new messages",
		run: measureSharedTopic,
	},
	{
		name: "follow_own_topics", size: 10_000, unit: "followers", note: "all start together and get 1 stored and 1 new message",
		run: measureOwnTopics,
	},
}

func ownTopic(i int) cluster.Target { return cluster.Topic(itemName(i)) }

// expectTopic verifies that a topic holds exactly the count items from first on, in order.
func expectTopic(ctx context.Context, node *cluster.Node, topic string, first, count int) error {
	next := first
	for m, err := range cluster.Read[item](ctx, node, topic, cluster.Since(0)) {
		if err != nil {
			return err
		}
		if err := expect("item", m.Body.N, next); err != nil {
			return err
		}
		next++
	}
	return expect("messages in the topic", next-first, count)
}

func measureTopicSend(ctx context.Context, t *trial) error {
	node, err := t.join(ctx, "publisher", nil)
	if err != nil {
		return err
	}
	if err := t.measure(func() error { return sendEach(ctx, node, t.size, ownTopic) }); err != nil {
		return err
	}
	const checked = 20 // topics, evenly spaced
	return forEach(ctx, checked, func(ctx context.Context, i int) error {
		n := i * t.size / checked
		return expectTopic(ctx, node, itemName(n), n, 1)
	})
}

func measureTopicRead(ctx context.Context, t *trial) error {
	node, err := t.join(ctx, "reader", nil)
	if err != nil {
		return err
	}
	if err := sendBatches(ctx, node, cluster.Topic(sharedTopic), t.size); err != nil {
		return err
	}
	return t.measure(func() error {
		return repeat(10, func() error { return expectTopic(ctx, node, sharedTopic, 0, t.size) })
	})
}

func measureSharedTopic(ctx context.Context, t *trial) error {
	return measureFollowers(ctx, t, 1, 51, func(int) string { return sharedTopic })
}

func measureOwnTopics(ctx context.Context, t *trial) error {
	return measureFollowers(ctx, t, t.size, 2, itemName)
}

// measureFollowers measures t.size followers until each has received all messages of its topic in order. The first
// message is stored beforehand, and the others are sent once every follower has received it.
func measureFollowers(ctx context.Context, t *trial, topics, messages int, topicOf func(i int) string) error {
	publisher, err := t.join(ctx, "publisher", nil)
	if err != nil {
		return err
	}
	node, err := t.join(ctx, "web", nil)
	if err != nil {
		return err
	}
	publish := func(ctx context.Context, n int) error {
		return forEach(ctx, topics, func(ctx context.Context, i int) error {
			return publisher.Send(ctx, cluster.Topic(topicOf(i)), newItem(n))
		})
	}
	if err := publish(ctx, 0); err != nil {
		return err
	}
	started := newChecklist(t.size)
	publishRest := func(ctx context.Context) error {
		err := started.wait(ctx)
		for n := 1; n < messages && err == nil; n++ {
			err = publish(ctx, n)
		}
		return err
	}
	follow := func(ctx context.Context, i int) error {
		next := 0
		for m, err := range cluster.Follow[item](ctx, node, topicOf(i), cluster.Since(0)) {
			if err != nil {
				return err
			}
			if err := expect("item", m.Body.N, next); err != nil {
				return err
			}
			started.mark(i)
			if next++; next == messages {
				return nil
			}
		}
		return fmt.Errorf("a follower stopped after %d of %d messages", next, messages)
	}
	return t.measure(func() error {
		return runConcurrently(ctx, t.size+1, func(ctx context.Context, i int) error {
			if i == t.size {
				return publishRest(ctx)
			}
			return follow(ctx, i)
		})
	})
}
