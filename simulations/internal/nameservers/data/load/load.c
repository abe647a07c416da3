// load sends one DNS query on behalf of many clients and prints the results as a line of JSON.
//
//	load ADDRESS PORT NAME CLIENTS SECONDS RATE [signed]
//
// The optional last argument requests DNSSEC signatures (RFC 3225). CLIENTS is a file of IPv4
// addresses, one per line, whose /24s are sent in turn as the client subnet (RFC 7871). A RATE of 0
// keeps a fixed number of queries in flight to saturate the server. Otherwise RATE queries per
// second are sent open-loop, and latency is measured from each scheduled send time.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <time.h>

enum {
	SOCKETS = 16,    // simulated resolvers, each with its own source port
	WINDOW = 16,     // queries in flight per socket at full load
	BATCH = 32,       // messages per system call
	IDS = 1 << 12,   // query IDs tracked per socket
	ROOM = 1500,
	HEADER = 12,
	MAX_LATENCY = 500000 // range of the latency histogram in microseconds
};

typedef struct {
	int fd;
	unsigned next;         // id of the next query
	int in_flight;
	uint64_t due[IDS];     // scheduled send time in nanoseconds; 0 once answered
	uint64_t last_reply;        // time of the last reply
} resolver;

static resolver all[SOCKETS];
static uint32_t *clients;
static size_t client_count, client;
static uint8_t query[512];
static size_t query_size, question_end;
static int records = 1; // minimum number of records in an answer
static uint64_t sent, answered, lost, wrong;
static uint32_t latency[MAX_LATENCY + 1];
static struct { uint32_t address; uint64_t times; } told[8];

static uint64_t now(void) {
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return (uint64_t)t.tv_sec * 1000000000 + t.tv_nsec;
}

static void fail(const char *what) {
	perror(what);
	exit(1);
}

static void read_clients(const char *path) {
	FILE *f = fopen(path, "r");
	if (!f)
		fail(path);
	char line[64];
	while (fgets(line, sizeof line, f)) {
		struct in_addr a;
		line[strcspn(line, "\r\n")] = 0;
		if (!inet_aton(line, &a))
			continue;
		clients = realloc(clients, (client_count + 1) * sizeof *clients);
		clients[client_count++] = a.s_addr;
	}
	fclose(f);
	if (!client_count) {
		fprintf(stderr, "%s: file contains no IPv4 address\n", path);
		exit(1);
	}
}

// make_query builds the query template: type A, EDNS size 1232, and an IPv4 /24 at the end.
static void make_query(char *name, int is_signed) {
	uint8_t *at = query + HEADER;
	query[5] = query[11] = 1;
	for (char *label = strtok(name, "."); label; label = strtok(NULL, ".")) {
		*at++ = strlen(label);
		at = (uint8_t *)stpcpy((char *)at, label);
	}
	static const uint8_t rest[] = {0, 0, 1, 0, 1, 0, 0, 41, 4, 0xd0, 0, 0, 0, 0, 0, 11, 0, 8, 0, 7, 0, 1, 24, 0};
	memcpy(at, rest, sizeof rest);
	if (is_signed) {
		at[12] = 0x80; // the DO bit
		records = 2;
	}
	question_end = at + 5 - query;
	query_size = at + sizeof rest + 3 - query;
}

// send_queries sends count queries, scheduled from due at intervals of apart nanoseconds.
static void send_queries(resolver *r, int count, uint64_t due, double apart) {
	static uint8_t data[BATCH][sizeof query];
	static struct iovec at[BATCH];
	static struct mmsghdr messages[BATCH];
	for (int i = 0; i < count; i++) {
		unsigned id = r->next++ % IDS;
		if (r->due[id]) {
			lost++;
			r->in_flight--;
		}
		r->due[id] = due + (uint64_t)(i * apart);
		memcpy(data[i], query, query_size);
		data[i][0] = id >> 8;
		data[i][1] = id;
		memcpy(data[i] + query_size - 3, &clients[client++ % client_count], 3);
		at[i] = (struct iovec){data[i], query_size};
		messages[i].msg_hdr = (struct msghdr){.msg_iov = &at[i], .msg_iovlen = 1};
	}
	r->in_flight += count;
	sent += count;
	for (int done = 0, n; done < count; done += n)
		if ((n = sendmmsg(r->fd, messages + done, count - done, 0)) <= 0)
			break; // the unsent queries count as lost
}

static void take(resolver *r, const uint8_t *reply, size_t size, uint64_t when) {
	unsigned id = reply[0] << 8 | reply[1];
	if (size < question_end || id >= IDS || !r->due[id])
		return; // already counted as lost
	uint64_t took = (when - r->due[id]) / 1000;
	r->due[id] = 0;
	r->in_flight--;
	r->last_reply = when;
	if ((reply[3] & 15) || reply[7] < records || size < question_end + 16) {
		wrong++;
		return;
	}
	answered++;
	latency[took < MAX_LATENCY ? took : MAX_LATENCY]++;
	// Find the address of the first record, whose owner name may be compressed.
	const uint8_t *at = reply + question_end;
	if ((*at & 0xc0) == 0xc0)
		at += 2;
	else
		at += question_end - HEADER - 4;
	uint32_t address;
	memcpy(&address, at + 10, 4);
	for (size_t i = 0; i < sizeof told / sizeof *told; i++)
		if (told[i].address == address || !told[i].times) {
			told[i].address = address;
			told[i].times++;
			break;
		}
}

// read_replies reads the pending replies and reports whether there were any.
static int read_replies(resolver *r) {
	static uint8_t data[BATCH][ROOM];
	static struct iovec at[BATCH];
	static struct mmsghdr messages[BATCH];
	for (int i = 0; i < BATCH && !at[i].iov_base; i++) {
		at[i] = (struct iovec){data[i], ROOM};
		messages[i].msg_hdr = (struct msghdr){.msg_iov = &at[i], .msg_iovlen = 1};
	}
	int n = recvmmsg(r->fd, messages, BATCH, MSG_DONTWAIT, NULL);
	uint64_t when = n > 0 ? now() : 0;
	for (int i = 0; i < n; i++)
		take(r, data[i], messages[i].msg_len, when);
	return n > 0;
}

// wait_reply waits up to time nanoseconds for a reply.
static void wait_reply(uint64_t time) {
	struct pollfd on[SOCKETS];
	for (int i = 0; i < SOCKETS; i++)
		on[i] = (struct pollfd){.fd = all[i].fd, .events = POLLIN};
	struct timespec t = {time / 1000000000, time % 1000000000};
	ppoll(on, SOCKETS, &t, NULL);
}

static void run(uint64_t start, uint64_t end, double rate) {
	const uint64_t timeout = 250000000;
	double apart = rate > 0 ? 1e9 / rate : 0;
	uint64_t due = 0; // queries scheduled so far, in fixed-rate mode
	int turn = 0;
	for (uint64_t t; (t = now()) < end;) {
		int busy = 0;
		for (int i = 0; i < SOCKETS; i++) {
			resolver *r = &all[i];
			busy |= read_replies(r);
			if (rate > 0)
				continue;
			if (r->in_flight && t > r->last_reply + timeout) { // its outstanding queries are lost
				lost += r->in_flight;
				r->in_flight = 0;
				memset(r->due, 0, sizeof r->due);
				r->last_reply = t;
			}
			if (r->in_flight <= WINDOW / 2) {
				send_queries(r, WINDOW - r->in_flight, t, 0);
				busy = 1;
			}
		}
		// In fixed-rate mode, send the queries that are due in small batches.
		for (; rate > 0 && start + due * apart <= now(); turn++) {
			uint64_t behind = (now() - start) / apart + 1 - due;
			int count = behind < 4 ? behind : 4;
			send_queries(&all[turn % SOCKETS], count, start + due * apart, apart);
			due += count;
			busy = 1;
		}
		if (!busy)
			wait_reply(rate > 0 && apart < 1e6 ? apart : 1e6);
	}
}

static unsigned quantile(double q) {
	uint64_t total = 0, seen = 0;
	for (int i = 0; i <= MAX_LATENCY; i++)
		total += latency[i];
	for (int i = 0; i <= MAX_LATENCY; i++)
		if ((seen += latency[i]) >= q * total && seen)
			return i;
	return 0;
}

int main(int count, char **args) {
	struct sockaddr_in at = {.sin_family = AF_INET};
	if (count < 7 || count > 8 || !inet_pton(AF_INET, args[1], &at.sin_addr)) {
		fprintf(stderr, "usage: load ADDRESS PORT NAME CLIENTS SECONDS RATE\n");
		return 2;
	}
	at.sin_port = htons(atoi(args[2]));
	make_query(args[3], count == 8);
	read_clients(args[4]);
	prctl(PR_SET_TIMERSLACK, 1);
	for (int i = 0; i < SOCKETS; i++) {
		int buffer = 2 << 20;
		all[i].fd = socket(AF_INET, SOCK_DGRAM, 0);
		setsockopt(all[i].fd, SOL_SOCKET, SO_RCVBUF, &buffer, sizeof buffer);
		if (all[i].fd < 0 || connect(all[i].fd, (struct sockaddr *)&at, sizeof at))
			fail("connect");
	}
	uint64_t start = now();
	for (int i = 0; i < SOCKETS; i++)
		all[i].last_reply = start;
	run(start, start + (uint64_t)(atof(args[5]) * 1e9), atof(args[6]));
	printf("{\"seconds\":%.6f,\"sent\":%lu,\"answered\":%lu,\"lost\":%lu,\"wrong\":%lu,\"p50\":%u,\"p99\":%u,\"told\":{", (now() - start) / 1e9, sent, answered, lost, wrong, quantile(.5), quantile(.99));
	for (size_t i = 0; i < sizeof told / sizeof *told && told[i].times; i++)
		printf("%s\"%s\":%lu", i ? "," : "", inet_ntoa((struct in_addr){told[i].address}), told[i].times);
	printf("}}\n");
}
