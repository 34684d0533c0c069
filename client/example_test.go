package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func ExampleNew() {
	endpoints, stop := startExampleCluster()
	defer stop()
	ctx := context.Background()

	c, err := client.New(client.Config{
		Endpoints: endpoints, // any nodes, such as "10.0.0.1:7700"
		Token:     os.Getenv("PACELINE_TOKEN"),
	})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	status, err := c.GroupStatus(ctx, "web")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%d of %d instances are healthy\n", status.Healthy, status.Desired)
	// Output: 1 of 3 instances are healthy
}

func ExampleClient_Deploy() {
	ctx, c, stop := exampleClient()
	defer stop()

	var meta client.Meta
	done, err := c.Deploy(ctx, "shop", client.DeployRequest{
		Template: map[string]any{"command": "@sample", "environment": map[string]string{"COLOR": "blue"}},
		Group:    map[string]any{"minSize": 2},
	}, client.WithReason("build 42"), client.Capture(&meta))
	if err != nil {
		log.Fatal(err)
	}
	if done.Rollout == nil {
		return // the group already runs this version
	}

	read := func(ctx context.Context, opts ...client.Option) (*fsm.Rollout, error) {
		return c.GetRollout(ctx, "shop", done.Rollout.ID, opts...)
	}
	isOver := func(r *fsm.Rollout) bool { return r.State.Terminal() || r.NeedsPerson() }
	rollout, err := client.WaitFor(ctx, meta.Index, read, isOver)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(rollout.To, rollout.State)
	// Output: shop v1 succeeded
}

func ExampleClient_PlanDeploy() {
	ctx, c, stop := exampleClient()
	defer stop()

	plan, err := c.PlanDeploy(ctx, "web", client.DeployPlanRequest{Group: map[string]any{"maxSize": 8}})
	if err != nil {
		log.Fatal(err)
	}
	for _, item := range plan.Items {
		fmt.Println(item.Kind, item.Name, item.Result, item.Changes)
	}
	// Output:
	// template web unchanged []
	// group web changed [maxSize 5 → 8]
}

func ExampleIfRevision() {
	ctx, c, stop := exampleClient()
	defer stop()

	for {
		group, err := c.GetGroup(ctx, "web", client.WithConsistency(client.Strong))
		if err != nil {
			log.Fatal(err)
		}

		patch := map[string]any{"maxSize": 2 * group.MaxSize}
		group, err = c.PatchGroup(ctx, "web", patch, client.IfRevision(group.Revision))
		if client.CodeOf(err) == fsm.StaleRevision {
			continue // another client was faster
		}
		if err != nil {
			log.Fatal(err)
		}

		fmt.Println("maxSize is", group.MaxSize)
		break
	}
	// Output: maxSize is 10
}

func ExampleProblem() {
	ctx, c, stop := exampleClient()
	defer stop()

	_, err := c.PatchGroup(ctx, "web", map[string]any{"minSize": -1})
	if problem, ok := errors.AsType[*client.Problem](err); ok {
		fmt.Println(problem.Status, problem.Code)
		for _, invalid := range problem.Errors {
			fmt.Println(invalid.Field)
		}
	}
	// Output:
	// 422 invalid
	// minSize
}

func ExamplePages() {
	ctx, c, stop := exampleClient()
	defer stop()

	for instance, err := range client.Pages(ctx, c.ListInstances, client.WithFilter("group", "web"), client.WithLimit(1)) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(instance.Node, instance.State)
	}
	// Output:
	// n1 running
	// n1 starting
}

func ExampleClient_WatchService() {
	ctx, c, stop := exampleClient()
	defer stop()

	for service, err := range c.WatchService(ctx, "web", client.WithPassing()) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("healthy endpoints:", len(service.Endpoints))
		break // a load balancer would stay, and get each change
	}
	// Output: healthy endpoints: 1
}

func ExampleClient_PutKey() {
	ctx, c, stop := exampleClient()
	defer stop()

	if _, err := c.PutKey(ctx, "orders", "alice", []byte("42"), time.Hour); err != nil {
		log.Fatal(err)
	}
	value, _, err := c.GetKey(ctx, "orders", "alice")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", value)

	_, _, err = c.GetKey(ctx, "orders", "bob")
	fmt.Println(client.CodeOf(err))
	// Output:
	// 42
	// not_found
}
