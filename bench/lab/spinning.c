/* A spinning disk with one head: a FUSE file that is meant to lie under a loop device.
 *
 *     spinning IMAGE MOUNT_FILE PANEL
 *
 * IMAGE holds the bytes, and appears at MOUNT_FILE, an empty file.  PANEL holds a `struct panel`, which the caller maps
 * too.  The program prints an empty line once it is mounted, and ends when it is unmounted.
 *
 * Requests are served one at a time.  A read that does not follow the last one costs a seek.  Writes go to the drive's
 * cache.  A flush after writes costs a seek, and each further extent a quarter of one, because the drive sorts them.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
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

/* spinning.py has the same fields in the same order, and says what they mean.  Times are microseconds. */
struct panel {
    int64_t seek, rate, stall_every, next_stall, spin_up, flush;
    int64_t reads, read_seeks, writes, write_extents, flushes, bytes_read, bytes_written, busy, stalls, spin_ups;
};

static volatile struct panel *panel;
static int fuse, image;
static off_t size;
static int64_t head = -1;            /* where the last read ended, or -1 if the head has moved since */
static int64_t extent_ends[EXTENTS]; /* of the writes since the last flush */
static int64_t extents;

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

/* Be busy.  Short times are added up first, because no sleep is that exact. */
static void work(int64_t time) {
    static int64_t owed;
    panel->busy += time;
    owed += time;
    if (owed < 1000) return;
    pause_for(owed);
    owed = 0;
}

static void transfer(int64_t length) {
    int64_t rate = panel->rate;
    if (rate) work(length * 1000000 / rate);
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

static void serve_read(const struct fuse_in_header *request, const struct fuse_read_in *wanted) {
    static char bytes[LARGEST];
    ssize_t length = pread(image, bytes, wanted->size, wanted->offset);
    if (length < 0) return answer(request, errno, NULL, 0);
    int64_t gap = (int64_t)wanted->offset - head;
    if (head < 0 || gap < 0 || gap > NEAR) {
        panel->read_seeks++;
        work(panel->seek);
        gap = 0;
    }
    transfer(gap + length);
    head = wanted->offset + length;
    panel->reads++;
    panel->bytes_read += length;
    answer(request, 0, bytes, length);
}

static void serve_write(const struct fuse_in_header *request, const struct fuse_write_in *given) {
    ssize_t length = pwrite(image, given + 1, given->size, given->offset);
    if (length < 0) return answer(request, errno, NULL, 0);
    int known = extents < EXTENTS ? extents : EXTENTS, extent = 0;
    while (extent < known && extent_ends[extent] != (int64_t)given->offset) extent++;
    if (extent == known) {
        if (extents) work(panel->seek / 4);
        extent = extents++ % EXTENTS;
        panel->write_extents++;
    }
    extent_ends[extent] = given->offset + length;
    transfer(length);
    panel->writes++;
    panel->bytes_written += length;
    answer(request, 0, &(struct fuse_write_out){.size = length}, sizeof(struct fuse_write_out));
}

static void serve_flush(const struct fuse_in_header *request) {
    if (extents) {
        work(panel->seek);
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
        if (request->opcode == FUSE_READ) serve_read(request, (const void *)(request + 1));
        else if (request->opcode == FUSE_WRITE) serve_write(request, (const void *)(request + 1));
        else serve_flush(request);
        return;
    case FUSE_INIT: {
        struct fuse_init_out init = {.major = 7, .minor = 31, .flags = FUSE_BIG_WRITES | FUSE_MAX_PAGES,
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
    if (count != 4) return fputs("usage: spinning IMAGE MOUNT_FILE PANEL\n", stderr), 2;
    if ((image = open(arguments[1], O_RDWR)) < 0) die(arguments[1]);
    size = lseek(image, 0, SEEK_END);
    panel = mmap(NULL, sizeof *panel, PROT_READ | PROT_WRITE, MAP_SHARED, open(arguments[3], O_RDWR), 0);
    if (panel == MAP_FAILED) die(arguments[3]);
    if ((fuse = open("/dev/fuse", O_RDWR)) < 0) die("/dev/fuse");
    snprintf(options, sizeof options, "fd=%d,rootmode=%o,user_id=0,group_id=0", fuse, S_IFREG);
    if (mount("spinning", arguments[2], "fuse", 0, options)) die("mount");
    puts("");
    fflush(stdout);
    srand48(getpid());
    for (;;) {
        if (read(fuse, &request, sizeof request) >= 0) serve(&request.header);
        else if (errno == ENODEV) return 0;
        else if (errno != EINTR && errno != ENOENT) die("read");
    }
}
