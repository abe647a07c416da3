// Preloaded into llama-server, this gives each step of the model a fixed duration. A share of a core would not do:
// a virtual CPU's speed drifts, and the load's share of the throughput with it.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdint.h>
#include <time.h>

// About four times what the model takes, so that three servers fit on two cores.
enum { MS_PER_INPUT = 15, MS_PER_OUTPUT = 80 };
enum { NS_PER_MS = 1000000, NS_PER_SECOND = 1000000000 };

// The layout of llama_batch in the pinned version of llama.cpp.
struct batch {
    int32_t tokens;
    void *unused[5];
    const int8_t *has_output; // null means that only the last token has
};

static int64_t milliseconds_for(struct batch batch) {
    int64_t outputs = 0;
    for (int32_t i = 0; i < batch.tokens; i++) {
        outputs += batch.has_output ? batch.has_output[i] != 0 : i == batch.tokens - 1;
    }
    return MS_PER_INPUT * batch.tokens + MS_PER_OUTPUT * outputs;
}

int32_t llama_decode(void *context, struct batch batch) {
    struct timespec due;
    clock_gettime(CLOCK_MONOTONIC, &due);
    int64_t nanoseconds = due.tv_nsec + NS_PER_MS * milliseconds_for(batch);
    due.tv_sec += nanoseconds / NS_PER_SECOND;
    due.tv_nsec = nanoseconds % NS_PER_SECOND;

    int32_t (*decode)(void *, struct batch) = dlsym(RTLD_NEXT, "llama_decode");
    int32_t status = decode(context, batch);
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &due, NULL) == EINTR) {
    }
    return status;
}
