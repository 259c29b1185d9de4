// Configures lwIP 2.1 or 2.2 for one TCP connection over IPv4, without an operating system.
#pragma once

#define NO_SYS 1
#define SYS_LIGHTWEIGHT_PROT 0
#define LWIP_NETCONN 0
#define LWIP_SOCKET 0
#define IP_FRAG 0
#define IP_REASSEMBLY 0

#define LWIP_DHCP 1
#define LWIP_DHCP_DOES_ACD_CHECK 0  // it delays each boot by several seconds
#define LWIP_DNS 1
#define DNS_TABLE_SIZE 1

#define TCP_MSS 536
#define TCP_WND (4 * TCP_MSS)
#define TCP_SND_BUF (4 * TCP_MSS)
#define TCP_QUEUE_OOSEQ 0

#define MEM_ALIGNMENT 4
#define MEM_SIZE 5120     // bytes for outgoing packets
#define PBUF_POOL_SIZE 6  // incoming packets
#define MEMP_NUM_TCP_PCB 2
