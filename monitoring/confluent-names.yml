# Recording rules that give Klamm's metrics the names in Confluent's dashboards and alerts (jmx-monitoring-stacks).
# See docs/guides/monitor/dashboards.md.
groups:
  - name: klamm-confluent-names
    rules:
      # Confluent's exporter names these counters after Kafka's meters, and its dashboards apply rate() to them.
      - record: kafka_server_brokertopicmetrics_messagesinpersec
        expr: kafka_server_brokertopicmetrics_messagesin_total
      - record: kafka_server_brokertopicmetrics_bytesinpersec
        expr: kafka_server_brokertopicmetrics_bytesin_total
      - record: kafka_server_brokertopicmetrics_bytesoutpersec
        expr: kafka_server_brokertopicmetrics_bytesout_total
      - record: kafka_server_brokertopicmetrics_totalproducerequestspersec
        expr: kafka_server_brokertopicmetrics_totalproducerequests_total
      - record: kafka_server_brokertopicmetrics_totalfetchrequestspersec
        expr: kafka_server_brokertopicmetrics_totalfetchrequests_total
      - record: kafka_network_requestmetrics_requestspersec
        expr: kafka_network_requestmetrics_requests_total
      - record: kafka_network_requestmetrics_errorspersec
        expr: kafka_network_requestmetrics_errors_total
      - record: kafka_server_replicamanager_isrshrinkspersec
        expr: kafka_server_replicamanager_isrshrinks_total
      - record: kafka_server_replicamanager_isrexpandspersec
        expr: kafka_server_replicamanager_isrexpands_total
      - record: kafka_controller_controllerstats_uncleanleaderelectionspersec
        expr: kafka_controller_controllerstats_uncleanleaderelections_total

      - record: kafka_network_socketserver_networkprocessoravgidlepercent
        expr: kafka_network_socketserver_networkprocessoravgidle_percent
      - record: kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_oneminuterate
        expr: kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent
      - record: kafka_server_socketservermetrics_connection_count
        expr: kafka_server_socket_server_metrics_connection_count
      - record: kafka_server_socketservermetrics_connection_creation_rate
        expr: rate(kafka_server_socket_server_metrics_connection_creation_total[2m])
      - record: kafka_server_socketservermetrics_connection_close_rate
        expr: rate(kafka_server_socket_server_metrics_connection_close_total[2m])
      - record: kafka_connect_connect_worker_metrics_connector_failed_task_count
        expr: kafka_connect_worker_connector_failed_task_count

      # Klamm counts by user, and includes the small requests and responses of the other APIs.
      - record: kafka_server_produce_byte_rate
        expr: rate(klamm_user_request_bytes_total[2m])
      - record: kafka_server_fetch_byte_rate
        expr: rate(klamm_user_response_bytes_total[2m])
      - record: kafka_server_produce_throttle_time
        expr: |
          1000 * rate(klamm_user_throttle_seconds_total{quota="producer_byte_rate"}[2m])
          / (rate(klamm_user_throttles_total[2m]) > 0)
      - record: kafka_server_fetch_throttle_time
        expr: |
          1000 * rate(klamm_user_throttle_seconds_total{quota="consumer_byte_rate"}[2m])
          / (rate(klamm_user_throttles_total[2m]) > 0)
      - record: kafka_server_request_throttle_time
        expr: |
          1000 * rate(klamm_user_throttle_seconds_total{quota="request_percentage"}[2m])
          / (rate(klamm_user_throttles_total[2m]) > 0)

      # Kafka exports quantiles, and Klamm histograms. The dashboards' consumer panels select the request Fetch.
      - record: kafka_network_requestmetrics_requestqueuetimems
        expr: |
          label_replace(
            label_replace(histogram_quantile(0.50, rate(kafka_network_requestmetrics_requestqueuetimems_bucket[2m])), "quantile", "0.50", "", "")
            or label_replace(histogram_quantile(0.95, rate(kafka_network_requestmetrics_requestqueuetimems_bucket[2m])), "quantile", "0.95", "", "")
            or label_replace(histogram_quantile(0.99, rate(kafka_network_requestmetrics_requestqueuetimems_bucket[2m])), "quantile", "0.99", "", ""),
            "request", "Fetch", "request", "FetchConsumer")
      - record: kafka_network_requestmetrics_localtimems
        expr: |
          label_replace(
            label_replace(histogram_quantile(0.50, rate(kafka_network_requestmetrics_localtimems_bucket[2m])), "quantile", "0.50", "", "")
            or label_replace(histogram_quantile(0.95, rate(kafka_network_requestmetrics_localtimems_bucket[2m])), "quantile", "0.95", "", "")
            or label_replace(histogram_quantile(0.99, rate(kafka_network_requestmetrics_localtimems_bucket[2m])), "quantile", "0.99", "", ""),
            "request", "Fetch", "request", "FetchConsumer")
      - record: kafka_network_requestmetrics_remotetimems
        expr: |
          label_replace(
            label_replace(histogram_quantile(0.50, rate(kafka_network_requestmetrics_remotetimems_bucket[2m])), "quantile", "0.50", "", "")
            or label_replace(histogram_quantile(0.95, rate(kafka_network_requestmetrics_remotetimems_bucket[2m])), "quantile", "0.95", "", "")
            or label_replace(histogram_quantile(0.99, rate(kafka_network_requestmetrics_remotetimems_bucket[2m])), "quantile", "0.99", "", ""),
            "request", "Fetch", "request", "FetchConsumer")
      - record: kafka_network_requestmetrics_responsequeuetimems
        expr: |
          label_replace(
            label_replace(histogram_quantile(0.50, rate(kafka_network_requestmetrics_responsequeuetimems_bucket[2m])), "quantile", "0.50", "", "")
            or label_replace(histogram_quantile(0.95, rate(kafka_network_requestmetrics_responsequeuetimems_bucket[2m])), "quantile", "0.95", "", "")
            or label_replace(histogram_quantile(0.99, rate(kafka_network_requestmetrics_responsequeuetimems_bucket[2m])), "quantile", "0.99", "", ""),
            "request", "Fetch", "request", "FetchConsumer")
      - record: kafka_network_requestmetrics_responsesendtimems
        expr: |
          label_replace(
            label_replace(histogram_quantile(0.50, rate(kafka_network_requestmetrics_responsesendtimems_bucket[2m])), "quantile", "0.50", "", "")
            or label_replace(histogram_quantile(0.95, rate(kafka_network_requestmetrics_responsesendtimems_bucket[2m])), "quantile", "0.95", "", "")
            or label_replace(histogram_quantile(0.99, rate(kafka_network_requestmetrics_responsesendtimems_bucket[2m])), "quantile", "0.99", "", ""),
            "request", "Fetch", "request", "FetchConsumer")
      - record: kafka_network_requestmetrics_totaltimems
        expr: |
          label_replace(histogram_quantile(0.50, rate(kafka_network_requestmetrics_totaltimems_bucket[2m])), "quantile", "0.50", "", "")
          or label_replace(histogram_quantile(0.95, rate(kafka_network_requestmetrics_totaltimems_bucket[2m])), "quantile", "0.95", "", "")
          or label_replace(histogram_quantile(0.99, rate(kafka_network_requestmetrics_totaltimems_bucket[2m])), "quantile", "0.99", "", "")
