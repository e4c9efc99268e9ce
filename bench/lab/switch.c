/* An Ethernet switch with delay, rate, loss and MTU, for kernels without netem.
 *
 *     switch INTERFACE...
 *
 * Host N is behind the Nth interface, and its MAC address ends in N.  Commands come on standard input, one a line.
 * Each is answered with an empty line, and the switch ends with its input.
 *
 *     queue NUMBER MBIT                     the rate of a queue; queue N leads to host N, the others are trunks
 *     path FROM TO DELAY LOSS MTU TRUNK     seconds, a share of the packets, bytes, a queue or 0
 *     vanish FROM TO BYTES                  host TO loses all its packets once FROM has sent it so many more bytes
 *
 * The kernel hands over up to 64 KiB of TCP in one frame.  Loss is drawn for each packet in it, and the runs between
 * the lost ones travel on as frames: single packets would cost more processor time than the servers need.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <linux/virtio_net.h>
#include <net/if.h>
#include <netinet/ip.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>
#include <unistd.h>

#define MAX_HOSTS 16       /* hosts, and queues */
#define BACKLOG 0.020 /* seconds that a queue holds; it drops what comes then */
#define FRAMING 24    /* bytes on the cable around each packet */

struct headers {
    struct virtio_net_hdr offload;
    struct ethhdr ethernet;
    struct iphdr ip;
    struct tcphdr tcp;
};
struct frame { struct frame *next; double due; int length; char bytes[]; };
struct queue { double seconds_a_byte, free_at; };
struct path { double delay, loss; int mtu; unsigned trunk; struct frame *first, *last; long until_vanishing; };

static struct queue queues[MAX_HOSTS];
static struct path paths[MAX_HOSTS][MAX_HOSTS];
static struct pollfd ports[MAX_HOSTS]; /* 0 is standard input */
static int hosts;

static void die(const char *what) {
    perror(what);
    exit(1);
}

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

/* Whether the queue has room for a frame that comes at *time, which becomes the time when it leaves. */
static int pass(struct queue *queue, double *time, int length) {
    if (queue->free_at - *time > BACKLOG) return 0;
    *time = queue->free_at = MAX(*time, queue->free_at) + length * queue->seconds_a_byte;
    return 1;
}

/* Make the headers those of a frame of `length` bytes, whose payload began at `offset` of the original's. */
static void rewrite(struct headers *headers, int offset, int length, int is_last) {
    unsigned short words[sizeof(struct iphdr) / 2];
    unsigned sum = 0;
    headers->offload.hdr_len = 0;
    headers->tcp.seq = htonl(ntohl(headers->tcp.seq) + offset);
    headers->tcp.fin &= is_last;
    headers->ip.tot_len = htons(length - sizeof headers->offload - ETH_HLEN);
    headers->ip.check = 0;
    memcpy(words, &headers->ip, sizeof words);
    for (unsigned at = 0; at < sizeof words / 2; at++) sum += words[at];
    while (sum >> 16) sum = (sum & 0xffff) + (sum >> 16);
    headers->ip.check = ~sum;
}

static void vanish(int host) {
    for (int other = 1; other <= hosts; other++) paths[host][other].loss = paths[other][host].loss = 1;
}

static void forward(int from, int to, const char *bytes, int length) {
    const struct headers *headers = (const void *)bytes;
    struct path *path = &paths[from][to];
    int link = sizeof headers->offload + ETH_HLEN, is_many = headers->offload.gso_type;
    int head = is_many ? link + (int)sizeof headers->ip + 4 * headers->tcp.doff : link;
    int payload = length - head, packet = is_many ? headers->offload.gso_size : payload;

    if (path->until_vanishing > 0 && (path->until_vanishing -= payload) <= 0) vanish(to);
    for (int start = 0, end; start < payload; start = end + packet) {
        int on_cable = 0;
        for (end = start; end < payload;) {
            int next = MIN(packet, payload - end);
            if (head - link + next > path->mtu || drand48() < path->loss) break;
            end += next;
            on_cable += FRAMING + ETH_HLEN + head - link + next;
        }
        double time = now();
        if (end == start || !pass(&queues[to], &time, on_cable)) continue;
        if (path->trunk && !pass(&queues[path->trunk], &time, on_cable)) continue;
        struct frame *frame = malloc(sizeof *frame + head + end - start);
        if (!frame) die("malloc");
        *frame = (struct frame){.due = time + path->delay, .length = head + end - start};
        memcpy(frame->bytes, bytes, head);
        memcpy(frame->bytes + head, bytes + head + start, end - start);
        if (end - start < payload) rewrite((void *)frame->bytes, start, frame->length, end == payload);
        if (end - start <= packet) ((struct headers *)frame->bytes)->offload.gso_type = VIRTIO_NET_HDR_GSO_NONE;
        *(path->first ? &path->last->next : &path->first) = frame;
        path->last = frame;
    }
}

static void receive(int from) {
    static union { struct headers headers; char bytes[70000]; } frame;
    for (int count = 0; count < 64; count++) {
        int length = read(ports[from].fd, &frame, sizeof frame);
        if (length < 0) return;
        const unsigned char *mac = frame.headers.ethernet.h_dest;
        for (int to = 1; to <= hosts; to++)
            if (to != from && (mac[0] & 1 || mac[5] == to)) forward(from, to, frame.bytes, length);
    }
}

/* Send what is due.  Returns the seconds until more is. */
static double deliver(void) {
    double time = now(), next = time + 0.5;
    for (int from = 1; from <= hosts; from++)
        for (int to = 1; to <= hosts; to++) {
            struct frame *frame;
            while ((frame = paths[from][to].first) && frame->due <= time) {
                if (write(ports[to].fd, frame->bytes, frame->length) < 0) perror("switch: write");
                paths[from][to].first = frame->next;
                free(frame);
            }
            if (frame) next = MIN(next, frame->due);
        }
    next -= now();
    return MAX(0, next);
}

static void obey(void) {
    char line[200];
    unsigned from, to, queue;
    int mtu;
    long bytes;
    double delay, loss, mbit;
    if (!fgets(line, sizeof line, stdin)) exit(0);
    if (sscanf(line, "queue %u %lf", &queue, &mbit) == 2 && queue < MAX_HOSTS) {
        queues[queue].seconds_a_byte = 8e-6 / mbit;
    } else if (sscanf(line, "path %u %u %lf %lf %d %u", &from, &to, &delay, &loss, &mtu, &queue) == 6
               && from < MAX_HOSTS && to < MAX_HOSTS && queue < MAX_HOSTS) {
        struct path *path = &paths[from][to];
        *path = (struct path){delay, loss, mtu, queue, path->first, path->last, 0};
    } else if (sscanf(line, "vanish %u %u %ld", &from, &to, &bytes) == 3 && from < MAX_HOSTS && to < MAX_HOSTS) {
        paths[from][to].until_vanishing = bytes;
    } else {
        fprintf(stderr, "switch: not a command: %s", line);
        exit(2);
    }
    puts("");
    fflush(stdout);
}

static int open_port(const char *interface) {
    int port = socket(AF_PACKET, SOCK_RAW | SOCK_NONBLOCK, 0), yes = 1, buffer = 16 << 20;
    struct sockaddr_ll address = {
        .sll_family = AF_PACKET, .sll_protocol = htons(ETH_P_ALL), .sll_ifindex = if_nametoindex(interface)};
    if (port < 0 || !address.sll_ifindex
        || setsockopt(port, SOL_PACKET, PACKET_VNET_HDR, &yes, sizeof yes)
        || setsockopt(port, SOL_PACKET, PACKET_IGNORE_OUTGOING, &yes, sizeof yes)
        || setsockopt(port, SOL_SOCKET, SO_RCVBUFFORCE, &buffer, sizeof buffer)
        || setsockopt(port, SOL_SOCKET, SO_SNDBUFFORCE, &buffer, sizeof buffer)
        || bind(port, (void *)&address, sizeof address))
        die(interface);
    return port;
}

int main(int count, char **arguments) {
    hosts = MIN(count, MAX_HOSTS) - 1;
    for (int host = 0; host <= hosts; host++)
        ports[host] = (struct pollfd){.fd = host ? open_port(arguments[host]) : 0, .events = POLLIN};
    for (;;) {
        struct timespec wait = {0, deliver() * 1e9};
        if (ppoll(ports, hosts + 1, &wait, NULL) <= 0) continue;
        if (ports[0].revents) obey();
        for (int host = 1; host <= hosts; host++)
            if (ports[host].revents) receive(host);
    }
}
