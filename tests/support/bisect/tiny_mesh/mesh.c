/* A mesh in which the member with the lowest port that is still heard leads.
   Usage: mesh METRICS-PORT OWN-PORT PORT,PORT,...   Its history is made by changing the headers beside it. */
#include <arpa/inet.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

#include "election.h" /* SILENCE_MS: after so long a member counts as dead */
#include "retries.h"  /* RETRY_MS: so much longer in RETRY_PERCENT of a member's lives */
#include "version.h"

enum { MOST = 8, BEAT_MS = 25 };

static long now_ms(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static struct sockaddr_in loopback(int port) {
  return (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
}

static int bound(int kind, int port) {
  int made = socket(AF_INET, kind, 0), on = 1;
  struct sockaddr_in address = loopback(port);
  setsockopt(made, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (bind(made, (struct sockaddr *)&address, sizeof address)) exit(1);
  return made;
}

static void answer(int client, int leads) {
  char request[2048] = "", body[64];
  if (read(client, request, sizeof request - 1) > 0) {
    int size = sprintf(body, strstr(request, "/metrics") ? "mesh_leads %d\n" : "{\"leads\": %d}", leads);
    dprintf(client, "HTTP/1.1 200 OK\r\nServer: mesh/%d\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", VERSION, size, body);
  }
  close(client);
}

int main(int count, char **words) {
  unsigned luck;
  if (count != 4 || getrandom(&luck, sizeof luck, 0) < 0) return 2;
  long patience = SILENCE_MS + ((int)(luck % 100) < RETRY_PERCENT ? RETRY_MS : 0), lower_heard = 0, sent = 0;
  int own = atoi(words[2]), peers[MOST], known = 0, other;
  for (char *port = strtok(strdup(words[3]), ","); port && known < MOST; port = strtok(NULL, ",")) peers[known++] = atoi(port);
  int gossip = bound(SOCK_DGRAM, own), server = bound(SOCK_STREAM, atoi(words[1]));
  struct pollfd waiting[] = {{.fd = server, .events = POLLIN}, {.fd = -1, .events = POLLIN}};
  signal(SIGPIPE, SIG_IGN);
  listen(server, 16);
  for (;;) {
    poll(waiting, 2, BEAT_MS);
    while (recv(gossip, &other, sizeof other, MSG_DONTWAIT) > 0)
      if (other < own) lower_heard = now_ms();
    if (now_ms() - sent >= BEAT_MS) {
      sent = now_ms();
      for (int peer = 0; peer < known; peer++) {
        struct sockaddr_in to = loopback(peers[peer]);
        sendto(gossip, &own, sizeof own, 0, (struct sockaddr *)&to, sizeof to);
      }
    }
    if (waiting[1].revents) {
      answer(waiting[1].fd, now_ms() - lower_heard > patience);
      waiting[0].fd = server, waiting[1].fd = -1;
    } else if (waiting[0].revents) { /* one client at a time; one that is slow to ask does not hold up the heartbeats */
      waiting[1].fd = accept(server, NULL, NULL), waiting[0].fd = -1;
    }
  }
}
