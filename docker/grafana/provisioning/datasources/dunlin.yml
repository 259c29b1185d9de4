apiVersion: 1
datasources:
  - name: Prometheus
    uid: prometheus
    type: prometheus
    access: proxy
    url: http://prometheus:9090
    isDefault: true
    jsonData: {timeInterval: 15s}
  # The gateway answers InfluxQL. Readings of inputs appear under every database name.
  - name: Dunlin
    uid: dunlin
    type: influxdb
    access: proxy
    url: http://server:7380
    jsonData: {dbName: dunlin, httpMode: GET, timeInterval: 1s}
    user: grafana
    secureJsonData:
      password: $DUNLIN_READ_TOKEN
