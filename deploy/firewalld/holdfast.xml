<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>Holdfast</short>
  <description>Heartbeats, leases and commands between the agents of a Holdfast cluster. Workloads, databases and replicated volumes need their own ports.</description>
  <port protocol="tcp" port="7400"/>
  <port protocol="udp" port="7400"/>
</service>
