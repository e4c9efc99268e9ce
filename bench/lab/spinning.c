/* A spinning disk with one head: a FUSE file that is meant to lie under a loop device.
 *
 *     spinning IMAGE MOUNT_FILE PANEL sorted|unsorted
 *
 * IMAGE holds the bytes, and appears at MOUNT_FILE, an empty file.  PANEL holds a `struct panel`, which the caller maps
 * too.  The program prints an empty line once it is mounted, and ends when it is unmounted.
 *
 * Requests are served one at a time.  A read that does not follow the last one costs a seek.  Writes go to the drive's
 * cache.  A flush after writes costs a seek, and each further extent a quarter of one, because the drive sorts them.
 *
 * A `sorted` drive takes up to QUEUE waiting reads, as with native command queuing, and serves them in one sweep of the
 * head.  The more places a sweep has, the shorter is each seek.  No read starves, because the next sweep begins only
 * when this one has ended.  No read passes a write or a flush.  An `unsorted` drive serves all in the order of arrival.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <math.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define LARGEST (1 << 20) /* bytes in one request */
#define NEAR (128 << 10)  /* a gap of up to so many bytes is read over, without a seek */
#define EXTENTS 64        /* runs of writes that the cache keeps apart */
#define QUEUE 32          /* reads in one sweep, as SATA has it */
#define IN_FLIGHT 256     /* requests that the kernel may send without waiting for an answer */

/* spinning.py has the same fields in the same order, and says what they mean.  Times are microseconds. */
struct panel {
    int64_t seek, rate, stall_every, next_stall, spin_up, flush;
    int64_t reads, read_seeks, writes, write_extents, flushes, bytes_read, bytes_written, busy, stalls, spin_ups;
};

struct waiting_read {
    struct fuse_in_header request;
    int64_t offset, length;
};

static volatile struct panel *panel;
static int fuse, image;
static off_t size;
static int64_t head = -1;            /* where the last read ended, or -1 if the head has moved since */
static int64_t extent_ends[EXTENTS]; /* of the writes since the last flush */
static int64_t extents;
static struct waiting_read queue[QUEUE];
static int queued, depth;

static void die(const char *what) {
    perror(what);
    exit(1);
}

static int64_t now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000LL + time.tv_nsec / 1000;
}

static void pause_for(int64_t time) {
    nanosleep(&(struct timespec){time / 1000000, time % 1000000 * 1000}, NULL);
}

/* Be busy, for `time` less what was `spent` already.  Short times are added up first, because no sleep is that exact. */
static void work(int64_t time, int64_t spent) {
    static int64_t owed;
    panel->busy += time;
    if (time > spent) owed += time - spent;
    if (owed < 1000) return;
    pause_for(owed);
    owed = 0;
}

/* The time of `copying` from or to the image is part of the transfer.  In a virtual machine it can take half as long. */
static void transfer(int64_t length, int64_t copying) {
    int64_t rate = panel->rate;
    if (rate) work(length * 1000000 / rate, copying);
}

static void wake(void) {
    int64_t time = panel->spin_up;
    if (!time) return;
    panel->spin_up = 0;
    panel->spin_ups++;
    pause_for(time);
}

static void stall_if_due(void) {
    static int64_t due;
    int64_t time = panel->next_stall;
    if (time) panel->next_stall = 0;
    if (!panel->stall_every) {
        due = 0;
    } else if (!due) {
        due = now() + drand48() * panel->stall_every;
    } else if (!time && now() > due) {
        time = 2e6 + drand48() * 6e6;
        due = now() + (0.5 + drand48()) * panel->stall_every;
    }
    if (!time) return;
    panel->stalls++;
    pause_for(time);
}

static void answer(const struct fuse_in_header *request, int error, const void *body, size_t length) {
    struct fuse_out_header header = {sizeof header + length, -error, request->unique};
    struct iovec parts[] = {{&header, sizeof header}, {(void *)body, length}};
    if (writev(fuse, parts, 2) < 0 && errno != ENOENT) perror("spinning: answer");
}

static int is_near(int64_t from, int64_t to) {
    return from >= 0 && to >= from && to - from <= NEAR;
}

static void serve_read(const struct waiting_read *wanted, int64_t seek) {
    static char bytes[LARGEST];
    const struct fuse_in_header *request = &wanted->request;
    int64_t began = now();
    ssize_t length = pread(image, bytes, wanted->length, wanted->offset);
    int64_t copying = now() - began;
    if (length < 0) return answer(request, errno, NULL, 0);
    int64_t gap = wanted->offset - head;
    if (!is_near(head, wanted->offset)) {
        panel->read_seeks++;
        work(seek, 0);
        gap = 0;
    }
    transfer(gap + length, copying);
    head = wanted->offset + length;
    panel->reads++;
    panel->bytes_read += length;
    answer(request, 0, bytes, length);
}

/* The head moves up from where it is, and then begins again at the lowest offset. */
static int in_order_of_sweep(const void *one, const void *other) {
    uint64_t first = ((const struct waiting_read *)one)->offset - head;
    uint64_t second = ((const struct waiting_read *)other)->offset - head;
    return (first > second) - (first < second);
}

/* Serve all waiting reads.  A third of a seek is fixed, and the rest falls with the root of the number of places.
 * So a drive of 10 ms makes 100 random reads a second one at a time, 150 in sweeps of four, and 220 in full sweeps. */
static void sweep(void) {
    qsort(queue, queued, sizeof *queue, in_order_of_sweep);
    int places = 1;
    for (int at = 1; at < queued; at++) places += !is_near(queue[at - 1].offset + queue[at - 1].length, queue[at].offset);
    int64_t seek = panel->seek * (1 + 2 / sqrt(places)) / 3;
    for (int at = 0; at < queued; at++) serve_read(&queue[at], seek);
    queued = 0;
}

static void queue_read(const struct fuse_in_header *request, const struct fuse_read_in *wanted) {
    queue[queued++] = (struct waiting_read){*request, wanted->offset, wanted->size};
    if (queued == depth) sweep();
}

static void serve_write(const struct fuse_in_header *request, const struct fuse_write_in *given) {
    int64_t began = now();
    ssize_t length = pwrite(image, given + 1, given->size, given->offset);
    int64_t copying = now() - began;
    if (length < 0) return answer(request, errno, NULL, 0);
    int known = extents < EXTENTS ? extents : EXTENTS, extent = 0;
    while (extent < known && extent_ends[extent] != (int64_t)given->offset) extent++;
    if (extent == known) {
        if (extents) work(panel->seek / 4, 0);
        extent = extents++ % EXTENTS;
        panel->write_extents++;
    }
    extent_ends[extent] = given->offset + length;
    transfer(length, copying);
    panel->writes++;
    panel->bytes_written += length;
    answer(request, 0, &(struct fuse_write_out){.size = length}, sizeof(struct fuse_write_out));
}

static void serve_flush(const struct fuse_in_header *request) {
    if (extents) {
        work(panel->seek, 0);
        head = -1;
        extents = 0;
    }
    if (panel->flush) pause_for(panel->flush);
    stall_if_due();
    panel->flushes++;
    answer(request, 0, NULL, 0);
}

static void serve(const struct fuse_in_header *request) {
    switch (request->opcode) {
    case FUSE_READ:
    case FUSE_WRITE:
    case FUSE_FSYNC:
        wake();
        if (request->opcode == FUSE_READ) return queue_read(request, (const void *)(request + 1));
        sweep();
        if (request->opcode == FUSE_WRITE) serve_write(request, (const void *)(request + 1));
        else serve_flush(request);
        return;
    case FUSE_INIT: {
        struct fuse_init_out init = {.major = 7, .minor = 31, .flags = FUSE_BIG_WRITES | FUSE_MAX_PAGES | FUSE_ASYNC_DIO,
                                     .max_background = IN_FLIGHT, .congestion_threshold = IN_FLIGHT,
                                     .max_write = LARGEST, .max_pages = LARGEST / 4096};
        return answer(request, 0, &init, sizeof init);
    }
    case FUSE_GETATTR:
    case FUSE_SETATTR: {
        struct fuse_attr_out file = {
            .attr_valid = 9999, .attr = {.ino = 1, .size = size, .mode = S_IFREG | 0600, .nlink = 1, .blksize = 4096}};
        return answer(request, 0, &file, sizeof file);
    }
    case FUSE_OPEN:
        return answer(request, 0, &(struct fuse_open_out){.open_flags = FOPEN_DIRECT_IO}, sizeof(struct fuse_open_out));
    case FUSE_STATFS: {
        struct fuse_statfs_out statistics = {.st = {.bsize = 4096, .frsize = 4096, .namelen = 255}};
        return answer(request, 0, &statistics, sizeof statistics);
    }
    case FUSE_FLUSH:
    case FUSE_RELEASE:
    case FUSE_DESTROY:
        return answer(request, 0, NULL, 0);
    case FUSE_FORGET:
    case FUSE_BATCH_FORGET:
    case FUSE_INTERRUPT:
        return;
    default:
        return answer(request, ENOSYS, NULL, 0);
    }
}

int main(int count, char **arguments) {
    static union { struct fuse_in_header header; char bytes[LARGEST + 8192]; } request;
    char options[100];
    if (count != 5) return fputs("usage: spinning IMAGE MOUNT_FILE PANEL sorted|unsorted\n", stderr), 2;
    depth = strcmp(arguments[4], "sorted") ? 1 : QUEUE;
    if ((image = open(arguments[1], O_RDWR)) < 0) die(arguments[1]);
    size = lseek(image, 0, SEEK_END);
    panel = mmap(NULL, sizeof *panel, PROT_READ | PROT_WRITE, MAP_SHARED, open(arguments[3], O_RDWR), 0);
    if (panel == MAP_FAILED) die(arguments[3]);
    if ((fuse = open("/dev/fuse", O_RDWR | O_NONBLOCK)) < 0) die("/dev/fuse");
    snprintf(options, sizeof options, "fd=%d,rootmode=%o,user_id=0,group_id=0", fuse, S_IFREG);
    if (mount("spinning", arguments[2], "fuse", 0, options)) die("mount");
    puts("");
    fflush(stdout);
    srand48(getpid());
    for (;;) {
        if (read(fuse, &request, sizeof request) >= 0) serve(&request.header);
        else if (errno == EAGAIN && queued) sweep();
        else if (errno == EAGAIN) poll(&(struct pollfd){.fd = fuse, .events = POLLIN}, 1, -1);
        else if (errno == ENODEV) return 0;
        else if (errno != EINTR && errno != ENOENT) die("read");
    }
}
