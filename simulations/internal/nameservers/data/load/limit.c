// limit answers every DNS query with a fixed address as fast as the kernel can move datagrams. It
// is the upper bound against which name servers are compared.
//
//	limit ADDRESS PORT
//
// The reply is as large as a real one: the question, one record and the query's OPT record with its
// client subnet. Only what is needed for that is parsed.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

enum { BATCH = 32, ROOM = 1024, HEADER = 12 };

// One A record for the query name, with a TTL of 20 s.
static const uint8_t record[] = {0xc0, HEADER, 0, 1, 0, 1, 0, 0, 0, 20, 0, 4, 192, 0, 2, 1};

static size_t answer(uint8_t *message, size_t size) {
	size_t end = HEADER;
	while (end < size && message[end])
		end += message[end] + 1;
	end += 5;
	if (end > size || size + sizeof record > ROOM)
		return 0;
	message[2] = 0x84 | (message[2] & 1);
	message[3] = 0;
	message[7] = 1;
	memmove(message + end + sizeof record, message + end, size - end);
	memcpy(message + end, record, sizeof record);
	return size + sizeof record;
}

int main(int count, char **args) {
	struct sockaddr_in at = {.sin_family = AF_INET};
	if (count != 3 || !inet_pton(AF_INET, args[1], &at.sin_addr)) {
		fprintf(stderr, "usage: limit ADDRESS PORT\n");
		return 2;
	}
	at.sin_port = htons(atoi(args[2]));
	int fd = socket(AF_INET, SOCK_DGRAM, 0), buffer = 2 << 20;
	setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &buffer, sizeof buffer);
	if (bind(fd, (struct sockaddr *)&at, sizeof at)) {
		perror("bind");
		return 1;
	}
	static uint8_t data[BATCH][ROOM + 64];
	static struct sockaddr_in from[BATCH];
	static struct iovec at_data[BATCH];
	static struct mmsghdr all[BATCH];
	for (int i = 0; i < BATCH; i++) {
		at_data[i].iov_base = data[i];
		all[i].msg_hdr = (struct msghdr){.msg_name = &from[i], .msg_iov = &at_data[i], .msg_iovlen = 1};
	}
	for (;;) {
		for (int i = 0; i < BATCH; i++) {
			at_data[i].iov_len = ROOM;
			all[i].msg_hdr.msg_namelen = sizeof from[i];
		}
		int n = recvmmsg(fd, all, BATCH, MSG_WAITFORONE, NULL);
		for (int i = 0; i < n; i++)
			at_data[i].iov_len = answer(data[i], all[i].msg_len);
		for (int sent = 0, now; sent < n; sent += now)
			if ((now = sendmmsg(fd, all + sent, n - sent, 0)) <= 0)
				break;
	}
}
