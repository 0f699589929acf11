//! The catalogue of metrics: everything that is measured of hosts and of workloads' instances.
//!
//! A metric is an entry of `catalogue!` below. Its name is what users write in rules.

/// What a metric describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scope {
    Host,
    /// One instance of a workload.
    Instance,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Unit {
    Percent,
    Bytes,
    BytesPerSecond,
    PerSecond,
    Milliseconds,
    Seconds,
    /// How many there are now.
    Count,
    /// How many events there were in the last `RECENT_SECONDS`.
    Recent,
    /// 1 for yes, 0 for no.
    Flag,
}

/// The period for which rare events are counted (`Unit::Recent`).
pub const RECENT_SECONDS: u64 = 300;

/// Which values are the bad ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Worse {
    Higher,
    Lower,
}

macro_rules! catalogue {
    ($($scope:ident { $($metric:ident $name:literal $unit:ident $worse:ident $meaning:literal $chinese:literal)* })*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Metric {
            $($(#[doc = $meaning] $metric,)*)*
        }

        impl Metric {
            /// All metrics, those of hosts first.
            pub const ALL: &'static [Self] = &[$($(Self::$metric,)*)*];

            /// The name in rules. It is unique within its scope.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $($(Self::$metric => $name,)*)* }
            }

            /// What the metric tells, as a sentence for users.
            #[must_use]
            pub const fn meaning(self) -> &'static str {
                match self { $($(Self::$metric => $meaning,)*)* }
            }

            #[must_use]
            pub const fn meaning_in_chinese(self) -> &'static str {
                match self { $($(Self::$metric => $chinese,)*)* }
            }

            #[must_use]
            pub const fn scope(self) -> Scope {
                match self { $($(Self::$metric => Scope::$scope,)*)* }
            }

            #[must_use]
            pub const fn unit(self) -> Unit {
                match self { $($(Self::$metric => Unit::$unit,)*)* }
            }

            #[must_use]
            pub const fn worse(self) -> Worse {
                match self { $($(Self::$metric => Worse::$worse,)*)* }
            }
        }
    };
}

catalogue! {
    Host {
        Cpu "cpu_percent" Percent Higher
            "The share of all processors' time that was spent on work."
            "所有处理器用于工作的时间占比。"
        CpuUser "cpu_user_percent" Percent Higher
            "The share of all processors' time that was spent in programs."
            "所有处理器用于运行程序的时间占比。"
        CpuSystem "cpu_system_percent" Percent Higher
            "The share of all processors' time that was spent in the kernel."
            "所有处理器用于内核的时间占比。"
        CpuIowait "cpu_iowait_percent" Percent Higher
            "The share of all processors' time in which they idled while a task waited for a disk."
            "所有处理器空闲、同时有任务在等待磁盘的时间占比。"
        CpuSteal "cpu_steal_percent" Percent Higher
            "The share of all processors' time that the hypervisor gave to other virtual machines."
            "所有处理器被分给其他虚拟机的时间占比。"
        Load "load_percent" Percent Higher
            "The average number of tasks that ran or waited in the last minute, as a share of the processors."
            "最近一分钟内运行或等待的平均任务数与处理器数之比。"
        Memory "memory_percent" Percent Higher
            "The share of the memory that programs can't get."
            "程序无法再使用的内存占比。"
        MemoryAvailable "memory_available_bytes" Bytes Lower
            "The memory that programs can get without swapping."
            "程序无需交换即可使用的内存。"
        Swap "swap_percent" Percent Higher
            "The share of the swap space in use."
            "交换空间的使用率。"
        Swapping "swapping_bytes_per_second" BytesPerSecond Higher
            "How much memory was written to and read from the swap space."
            "写入和读出交换空间的数据量。"
        CpuPressure "cpu_pressure_percent" Percent Higher
            "The share of the time in which a task waited for a processor."
            "有任务在等待处理器的时间占比。"
        MemoryPressure "memory_pressure_percent" Percent Higher
            "The share of the time in which a task waited for memory."
            "有任务在等待内存的时间占比。"
        AgentDelay "agent_delay_percent" Percent Higher
            "The share of the time in which a thread of the agent waited for a processor."
            "代理的线程在等待处理器的时间占比。"
        MemoryPressureFull "memory_pressure_full_percent" Percent Higher
            "The share of the time in which no task could run because all waited for memory."
            "所有任务都在等待内存的时间占比。"
        IoPressure "io_pressure_percent" Percent Higher
            "The share of the time in which a task waited for a disk."
            "有任务在等待磁盘的时间占比。"
        IoPressureFull "io_pressure_full_percent" Percent Higher
            "The share of the time in which no task could run because all waited for disks."
            "所有任务都在等待磁盘的时间占比。"
        Disk "disk_percent" Percent Higher
            "The share of a file system's space in use, of the space that users can fill."
            "文件系统的空间使用率（按用户可用的空间计算）。"
        DiskInodes "disk_inodes_percent" Percent Higher
            "The share of a file system's inodes in use. Without a free one, no file can be created."
            "文件系统的 inode 使用率。用完后无法创建文件。"
        DiskReadOnly "disk_read_only" Flag Higher
            "Whether a file system became read-only. Most do so after an error of their disk."
            "文件系统是否变为只读。大多是磁盘出错后的结果。"
        DiskLatency "disk_latency_ms" Milliseconds Higher
            "How long an operation on the disk took on average, or how long the disk has answered none."
            "磁盘操作的平均耗时，或磁盘没有应答的时间。"
        DiskBusy "disk_busy_percent" Percent Higher
            "The share of the time in which the disk had something to do."
            "磁盘忙碌的时间占比。"
        DiskQueue "disk_queue_length" Count Higher
            "The average number of operations that the disk was working on or that waited for it."
            "磁盘正在处理和等待处理的平均操作数。"
        DiskRead "disk_read_bytes_per_second" BytesPerSecond Higher
            "How much was read from the disk."
            "从磁盘读取的数据量。"
        DiskWritten "disk_written_bytes_per_second" BytesPerSecond Higher
            "How much was written to the disk."
            "写入磁盘的数据量。"
        DiskErrors "disk_errors" Recent Higher
            "Operations that the disk failed to carry out, in the last 5 minutes."
            "最近 5 分钟内磁盘失败的操作数。"
        FilesystemErrors "filesystem_errors" Count Higher
            "Errors that the file system has recorded since it was last repaired."
            "文件系统自上次修复以来记录的错误数。"
        RaidMissingDisks "raid_missing_disks" Count Higher
            "How many disks the array lacks."
            "磁盘阵列缺少的磁盘数。"
        NetworkErrors "network_errors_per_second" PerSecond Higher
            "Packets that the interface received damaged or failed to send."
            "网卡收到的损坏数据包和发送失败的数据包。"
        NetworkDrops "network_drops_per_second" PerSecond Higher
            "Packets that the interface discarded. A few are normal: some protocols aren't known to the host."
            "网卡丢弃的数据包。少量属于正常：主机不认识某些协议。"
        NetworkCarrierChanges "network_carrier_changes" Recent Higher
            "How often the interface lost or regained its link in the last 5 minutes."
            "最近 5 分钟内网卡链路断开或恢复的次数。"
        NetworkReceived "network_received_bytes_per_second" BytesPerSecond Higher
            "How much the interface received."
            "网卡接收的数据量。"
        NetworkSent "network_sent_bytes_per_second" BytesPerSecond Higher
            "How much the interface sent."
            "网卡发送的数据量。"
        TcpRetransmits "tcp_retransmits_percent" Percent Higher
            "The share of the sent TCP segments that had to be sent again, unless that is due to a few of the other hosts."
            "需要重传的 TCP 报文段占比（不计由少数其他主机引起的）。"
        TcpListenDrops "tcp_listen_drops_per_second" PerSecond Higher
            "Incoming connections that were discarded, mostly because the program accepted them too slowly."
            "被丢弃的传入连接，大多是因为程序接受得太慢。"
        Conntrack "conntrack_percent" Percent Higher
            "The share of the table of tracked connections in use. Once it is full, new connections fail."
            "连接跟踪表的使用率。占满后新连接会失败。"
        OpenFiles "open_files_percent" Percent Higher
            "The share of the host's limit of open files in use."
            "主机打开文件数与上限之比。"
        Tasks "tasks_percent" Percent Higher
            "The number of threads as a share of the host's limit. At the limit, no process can be started."
            "线程数与主机上限之比。达到上限后无法启动进程。"
        TasksBlocked "tasks_blocked" Count Higher
            "The number of threads that wait for a disk and can't be interrupted."
            "等待磁盘且无法中断的线程数。"
        ClockSynchronized "clock_synchronized" Flag Lower
            "Whether a time service keeps the clock synchronized."
            "时间服务是否保持时钟同步。"
        ClockError "clock_error_ms" Milliseconds Higher
            "How wrong the clock may be, as estimated by the time service."
            "时间服务估计的时钟误差。"
        OomKills "oom_kills" Recent Higher
            "Processes that the kernel killed for lack of memory in the last 5 minutes."
            "最近 5 分钟内因内存不足被内核终止的进程数。"
        Temperature "temperature_percent" Percent Higher
            "The temperature as a share of the one at which the device shuts down."
            "温度与设备关机温度之比。"
        CpuHeatThrottled "cpu_heat_throttled_percent" Percent Higher
            "The share of the time in which a processor was slowed down because it was too hot."
            "处理器因过热而降速的时间占比。"
        EccCorrected "ecc_corrected_errors" Recent Higher
            "Memory errors that were corrected in the last 5 minutes. Many announce a defect."
            "最近 5 分钟内已纠正的内存错误数。数量多预示硬件故障。"
        EccUncorrected "ecc_uncorrected_errors" Recent Higher
            "Memory errors that couldn't be corrected in the last 5 minutes."
            "最近 5 分钟内无法纠正的内存错误数。"
        Uptime "uptime_seconds" Seconds Lower
            "The time since the host started."
            "主机启动至今的时间。"
    }
    Instance {
        InstanceCpu "cpu_percent" Percent Higher
            "The processor time used. 100 is one whole processor."
            "已用的处理器时间。100 表示一整个处理器。"
        InstanceThrottled "throttled_percent" Percent Higher
            "The share of the periods in which the instance was stopped because it had reached its CPU limit."
            "实例因达到 CPU 上限而被暂停的周期占比。"
        InstanceMemory "memory_bytes" Bytes Higher
            "The memory in use, without the part of the file cache that can be freed at once."
            "已用内存，不含可立即释放的文件缓存。"
        InstanceMemoryShare "memory_percent" Percent Higher
            "The memory in use as a share of the instance's limit."
            "已用内存占实例上限的比例。"
        InstanceOomKills "oom_kills" Recent Higher
            "Processes of the instance that the kernel killed for lack of memory in the last 5 minutes."
            "最近 5 分钟内，实例中因内存不足被内核终止的进程数。"
        InstanceThreads "threads" Count Higher
            "The number of threads."
            "线程数。"
        InstanceOpenFiles "open_files" Count Higher
            "The number of open files and connections."
            "打开的文件和连接数。"
        InstanceOpenFilesShare "open_files_percent" Percent Higher
            "Open files as a share of the limit, of the process with the most of them."
            "打开文件最多的进程，其打开文件数占上限的比例。"
        InstanceCpuPressure "cpu_pressure_percent" Percent Higher
            "The share of the time in which a task of the instance waited for a processor."
            "实例中有任务在等待处理器的时间占比。"
        InstanceMemoryPressure "memory_pressure_percent" Percent Higher
            "The share of the time in which a task of the instance waited for memory."
            "实例中有任务在等待内存的时间占比。"
        InstanceIoPressure "io_pressure_percent" Percent Higher
            "The share of the time in which a task of the instance waited for a disk."
            "实例中有任务在等待磁盘的时间占比。"
        InstanceCheckLatency "check_latency_ms" Milliseconds Higher
            "How long the last probe of the instance's health checks took, of the slowest check."
            "实例的健康检查中，最慢一项最近一次探测的耗时。"
    }
}

impl Metric {
    /// The metric with this name in rules about hosts or about instances.
    #[must_use]
    pub fn find(scope: Scope, name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|metric| metric.scope() == scope && metric.name() == name)
    }

    /// Whether the value `a` is worse than `b`.
    #[must_use]
    pub fn is_worse(self, a: f64, b: f64) -> bool {
        match self.worse() {
            Worse::Higher => a > b,
            Worse::Lower => a < b,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn names_are_unique_within_their_scope() {
        let names: BTreeSet<_> = Metric::ALL.iter().map(|metric| (metric.scope(), metric.name())).collect();
        assert_eq!(names.len(), Metric::ALL.len());
        for metric in Metric::ALL {
            assert_eq!(Metric::find(metric.scope(), metric.name()), Some(*metric));
        }
        assert_eq!(Metric::find(Scope::Instance, "load_percent"), None);
    }

    #[test]
    fn names_are_identifiers_that_end_with_their_unit() {
        for metric in Metric::ALL {
            let name = metric.name();
            assert!(name.bytes().all(|b| b.is_ascii_lowercase() || b == b'_'), "{name}");
            let ending = match metric.unit() {
                Unit::Percent => "_percent",
                Unit::Bytes => "_bytes",
                Unit::BytesPerSecond => "_bytes_per_second",
                Unit::PerSecond => "_per_second",
                Unit::Milliseconds => "_ms",
                Unit::Seconds => "_seconds",
                Unit::Count | Unit::Recent | Unit::Flag => "",
            };
            assert!(name.ends_with(ending), "{name}");
            assert!(metric.meaning().ends_with('.'), "{name}");
        }
    }

    #[test]
    fn the_variables_of_nodes_that_are_measured_are_metrics() {
        for name in crate::alerting::facts::NODE_VARIABLES.iter().filter(|name| name.ends_with("_percent")) {
            assert!(Metric::find(Scope::Host, name).is_some(), "{name}");
        }
    }

    #[test]
    fn less_available_memory_is_worse() {
        assert!(Metric::MemoryAvailable.is_worse(1.0, 2.0));
        assert!(Metric::Memory.is_worse(2.0, 1.0));
        assert!(!Metric::Memory.is_worse(1.0, 1.0));
    }
}
