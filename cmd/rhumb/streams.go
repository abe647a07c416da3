package main

import (
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/telemetry"
)

// queueStreams makes a daemon independent of the readers of its standard output and error: a blocked reader
// delays nothing, and a closed pipe does not kill the process. Writers that are not files stay as they are.
func queueStreams(cmd *cobra.Command) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // unlike signal.Ignore, this does not affect child processes
	if out, ok := cmd.OutOrStdout().(*os.File); ok {
		cmd.SetOut(telemetry.NewQueue(out))
	}
	if out, ok := cmd.ErrOrStderr().(*os.File); ok {
		cmd.SetErr(telemetry.NewQueue(out))
	}
}

// flushStreams gives the queues of [queueStreams] a moment to write their last lines.
func flushStreams(cmd *cobra.Command) {
	for _, stream := range []io.Writer{cmd.OutOrStdout(), cmd.ErrOrStderr()} {
		if queue, ok := stream.(*telemetry.Queue); ok {
			queue.Flush()
		}
	}
}
