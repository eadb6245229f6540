// The load that mod.rs describes, on librdkafka. It copies values, as the rdkafka crate does.

#include <endian.h>
#include <librdkafka/rdkafka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { TIMEOUT_MS = 60000, SENDS_PER_POLL = 64 };

static size_t count, size;
static int partitions;
static char *value, *producer_settings, *consumer_settings;

static void fail(const char *reason) {
    fprintf(stderr, "%s\n", reason);
    exit(1);
}

static void check(rd_kafka_resp_err_t error) {
    if (error) fail(rd_kafka_err2str(error));
}

static double seconds(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return now.tv_sec + now.tv_nsec / 1e9;
}

static void delivered(rd_kafka_t *producer, const rd_kafka_message_t *record, void *opaque) {
    check(record->err);
}

static rd_kafka_t *new_client(rd_kafka_type_t type, const char *settings) {
    char error[512], *copy = strdup(settings), *rest = copy;
    rd_kafka_conf_t *config = rd_kafka_conf_new();
    while (rest) {
        char *name = strsep(&rest, "=");
        if (rd_kafka_conf_set(config, name, strsep(&rest, ","), error, sizeof error)) fail(error);
    }
    free(copy);
    if (type == RD_KAFKA_PRODUCER) rd_kafka_conf_set_dr_msg_cb(config, delivered);
    rd_kafka_t *client = rd_kafka_new(type, config, error, sizeof error);
    if (!client) fail(error);
    return client;
}

static rd_kafka_t *new_consumer(const char *topic) {
    rd_kafka_t *consumer = new_client(RD_KAFKA_CONSUMER, consumer_settings);
    rd_kafka_topic_partition_list_t *all = rd_kafka_topic_partition_list_new(partitions);
    for (int index = 0; index < partitions; index++) rd_kafka_topic_partition_list_add(all, topic, index)->offset = 0;
    check(rd_kafka_assign(consumer, all));
    rd_kafka_topic_partition_list_destroy(all);
    return consumer;
}

static void send_record(rd_kafka_t *producer, rd_kafka_topic_t *topic, uint64_t number) {
    uint64_t key = htobe64(number);
    while (rd_kafka_produce(topic, RD_KAFKA_PARTITION_UA, RD_KAFKA_MSG_F_COPY, value, size, &key, sizeof key, NULL)) {
        if (rd_kafka_last_error() != RD_KAFKA_RESP_ERR__QUEUE_FULL) check(rd_kafka_last_error());
        rd_kafka_poll(producer, 10);
    }
}

static void receive_record(rd_kafka_t *consumer) {
    rd_kafka_message_t *record = rd_kafka_consumer_poll(consumer, TIMEOUT_MS);
    if (!record) fail("no record arrived");
    check(record->err);
    if (record->len != size) fail("a record has another size");
    rd_kafka_message_destroy(record);
}

static void throughput(rd_kafka_t *producer, rd_kafka_topic_t *topic) {
    double began = seconds(CLOCK_PROCESS_CPUTIME_ID);
    for (size_t number = 0; number < count; number++) {
        send_record(producer, topic, number);
        if (number % SENDS_PER_POLL == 0) rd_kafka_poll(producer, 0);
    }
    check(rd_kafka_flush(producer, TIMEOUT_MS));
    double produced = seconds(CLOCK_PROCESS_CPUTIME_ID);
    rd_kafka_t *consumer = new_consumer(rd_kafka_topic_name(topic));
    for (size_t number = 0; number < count; number++) receive_record(consumer);
    printf("%f\n%f\n", produced - began, seconds(CLOCK_PROCESS_CPUTIME_ID) - produced);
    rd_kafka_destroy(consumer);
}

static void latency(rd_kafka_t *producer, rd_kafka_topic_t *topic) {
    rd_kafka_t *consumer = new_consumer(rd_kafka_topic_name(topic));
    for (size_t number = 0; number < count; number++) {
        double began = seconds(CLOCK_MONOTONIC);
        send_record(producer, topic, number);
        receive_record(consumer);
        printf("%.9f\n", seconds(CLOCK_MONOTONIC) - began);
        rd_kafka_poll(producer, 0);
    }
    check(rd_kafka_flush(producer, TIMEOUT_MS));
    rd_kafka_destroy(consumer);
}

int main(int argc, char **argv) {
    if (argc < 8) fail("usage: MODE COUNT SIZE PARTITIONS PRODUCER_SETTINGS CONSUMER_SETTINGS TOPIC...");
    count = atol(argv[2]);
    size = atol(argv[3]);
    partitions = atoi(argv[4]);
    producer_settings = argv[5];
    consumer_settings = argv[6];
    value = memset(malloc(size), 'v', size);
    for (int index = 7; index < argc; index++) {
        rd_kafka_t *producer = new_client(RD_KAFKA_PRODUCER, producer_settings);
        rd_kafka_topic_t *topic = rd_kafka_topic_new(producer, argv[index], NULL);
        (strcmp(argv[1], "latency") == 0 ? latency : throughput)(producer, topic);
        rd_kafka_topic_destroy(topic);
        rd_kafka_destroy(producer);
    }
}
