package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/telemetry"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
)

func newPod() *cobra.Command {
	o := tritontest.DefaultOptions()
	shape := tritontest.DefaultModel("")
	var models []string
	var control string
	cmd := &cobra.Command{
		Use:   "pod",
		Short: "Run a simulated Triton server, to try Rhumb without GPUs",
		Long: `Run a simulated Triton server, to try Rhumb without GPUs. It implements Triton's
protocols with realistic model latency and, like Triton, drains on SIGTERM.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			for _, name := range models {
				m := shape
				m.Name = name
				o.Models = append(o.Models, m)
			}
			log, err := telemetry.NewLogger(cmd.ErrOrStderr(), slog.LevelInfo, "text")
			if err != nil {
				return err
			}
			o.Logger = log
			return runPod(cmd.Context(), tritontest.New(o), control)
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.Name, "name", "pod", "the pod's `name` in its log")
	f.StringVar(&o.Addr, "listen", "127.0.0.1:8000", "`address` of the HTTP frontend")
	f.StringVar(&o.GRPCAddr, "grpc", "", "`address` of the gRPC frontend, such as 127.0.0.1:8001; empty to disable")
	f.StringVar(&o.OpenAIAddr, "openai", "", "`address` of the OpenAI frontend, such as 127.0.0.1:9000; empty to disable")
	f.StringVar(&o.MetricsAddr, "metrics-listen", "127.0.0.1:8002", "`address` of the metrics endpoint; empty to disable")
	f.StringArrayVar(&models, "model", []string{"llama"}, "`name` of a model to serve; can be repeated")
	f.IntVar(&shape.Adapters, "adapters", 0, "LoRA adapters per model on the OpenAI frontend, named MODEL_lora_1 and so on")
	f.IntVar(&shape.Slots, "slots", shape.Slots, "concurrent sequences per model")
	f.DurationVar(&shape.InterToken, "inter-token", shape.InterToken, "`time` between two tokens")
	f.DurationVar(&shape.PrefillPerToken, "prefill", shape.PrefillPerToken, "prefill `time` per prompt token")
	f.IntVar(&shape.BatchPenalty, "batch-penalty", shape.BatchPenalty, "per-token slowdown with all slots busy, in `permille`")
	f.BoolVar(&shape.Continuous, "continuous", false, "simulate continuous batching: prefills run one at a time and slow down decoding")
	f.DurationVar(&shape.LoadDelay, "load-delay", 0, "`time` that a model takes to load")
	f.StringVar(&control, "control", "", "`address` of the fault injection API; empty to disable")
	f.DurationVar(&o.ExitTimeout, "exit-timeout", 30*time.Second, "maximum `time` to drain on shutdown")
	return cmd
}

// runPod runs a pod and its optional fault injection API until ctx is canceled.
func runPod(ctx context.Context, p *tritontest.Pod, control string) error {
	g, ctx := errgroup.WithContext(ctx)
	if control != "" {
		g.Go(func() error { return p.ServeControl(ctx, control) })
	}
	g.Go(func() error { return p.Run(ctx) })
	err := g.Wait()
	if errors.Is(err, tritontest.ErrExitTimeout) {
		return fmt.Errorf("stop pod: %w", err)
	}
	if err != nil {
		return badInput{err}
	}
	return nil
}
