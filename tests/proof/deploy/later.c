/* For LD_PRELOAD: advances the wall clock of Python and OpenSSL by one day for each byte of DAYS_FILE.
 * libfaketime 0.9.10 cannot do this job, because it breaks time.sleep(). */
#define _GNU_SOURCE
#include <semaphore.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static time_t advance_s(void) {
    struct stat file;
    return stat(DAYS_FILE, &file) == 0 ? file.st_size * 86400 : 0;
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = syscall(SYS_clock_gettime, clock, now);
    if (result == 0 && clock == CLOCK_REALTIME)
        now->tv_sec += advance_s();
    return result;
}

time_t time(time_t *seconds) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (seconds)
        *seconds = now.tv_sec;
    return now.tv_sec;
}

/* A Python that was built for glibc before 2.30 gives the kernel its deadlines in wall-clock time. */
int sem_timedwait(sem_t *semaphore, const struct timespec *deadline) {
    struct timespec real = {deadline->tv_sec - advance_s(), deadline->tv_nsec};
    return sem_clockwait(semaphore, CLOCK_REALTIME, &real);
}
