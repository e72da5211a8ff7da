/*!40101 SET @OLD_CHARACTER_SET_CLIENT=@@CHARACTER_SET_CLIENT */;
/*!40101 SET @OLD_CHARACTER_SET_RESULTS=@@CHARACTER_SET_RESULTS */;
/*!40101 SET @OLD_COLLATION_CONNECTION=@@COLLATION_CONNECTION */;
/*!40101 SET NAMES utf8mb4 */;
/*!40103 SET @OLD_TIME_ZONE=@@TIME_ZONE */;
/*!40103 SET TIME_ZONE='+00:00' */;
/*!40014 SET @OLD_UNIQUE_CHECKS=@@UNIQUE_CHECKS, UNIQUE_CHECKS=0 */;
/*!40014 SET @OLD_FOREIGN_KEY_CHECKS=@@FOREIGN_KEY_CHECKS, FOREIGN_KEY_CHECKS=0 */;
/*!40101 SET @OLD_SQL_MODE=@@SQL_MODE, SQL_MODE='NO_AUTO_VALUE_ON_ZERO' */;
/*!40111 SET @OLD_SQL_NOTES=@@SQL_NOTES, SQL_NOTES=0 */;
DROP TABLE IF EXISTS `rheo_dead_letters`;
/*!50001 DROP VIEW IF EXISTS `rheo_dead_letters`*/;
SET @saved_cs_client     = @@character_set_client;
SET character_set_client = utf8mb4;
/*!50001 CREATE VIEW `rheo_dead_letters` AS SELECT
 NULL AS `stream`,
 NULL AS `consumer_group`,
 NULL AS `part`,
 NULL AS `seq`,
 NULL AS `id`,
 NULL AS `attempts`,
 NULL AS `reason`,
 NULL AS `failed_at`,
 NULL AS `payload` */;
SET character_set_client = @saved_cs_client;
DROP TABLE IF EXISTS `rheo_deleted`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `rheo_deleted` (
  `id` bigint(20) NOT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
LOCK TABLES `rheo_deleted` WRITE;
/*!40000 ALTER TABLE `rheo_deleted` DISABLE KEYS */;
/*!40000 ALTER TABLE `rheo_deleted` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `rheo_event_log`;
/*!50001 DROP VIEW IF EXISTS `rheo_event_log`*/;
SET @saved_cs_client     = @@character_set_client;
SET character_set_client = utf8mb4;
/*!50001 CREATE VIEW `rheo_event_log` AS SELECT
 NULL AS `stream`,
 NULL AS `part`,
 NULL AS `seq`,
 NULL AS `id`,
 NULL AS `ts`,
 NULL AS `event_key`,
 NULL AS `type`,
 NULL AS `metadata`,
 NULL AS `payload` */;
SET character_set_client = @saved_cs_client;
DROP TABLE IF EXISTS `rheo_events`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `rheo_events` (
  `stream_id` bigint(20) NOT NULL,
  `part` smallint(6) NOT NULL,
  `seq` bigint(20) NOT NULL,
  `ts` bigint(20) NOT NULL,
  `id` varbinary(255) NOT NULL,
  `event_key` varbinary(1024) NOT NULL,
  `type` varbinary(255) NOT NULL,
  `metadata` mediumblob DEFAULT NULL,
  `payload` longblob DEFAULT NULL,
  PRIMARY KEY (`stream_id`,`part`,`seq`),
  UNIQUE KEY `by_id` (`stream_id`,`id`,`part`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
LOCK TABLES `rheo_events` WRITE;
/*!40000 ALTER TABLE `rheo_events` DISABLE KEYS */;
INSERT INTO `rheo_events` VALUES
(4481244294804232770,0,1,1798230730874473,0x762D33,0x626F62,'',NULL,0x6E756C6C),
(4481244294804232770,0,2,1798230730883764,0x762D34,0x626F62,'',NULL,0x6E756C6C),
(4481244294804232770,2,1,1798230730870213,0x762D31,0x616C696365,'',NULL,0x6E756C6C),
(4481244294804232770,2,2,1798230730874469,0x762D32,0x616C696365,'',NULL,0x6E756C6C),
(6547617226917803661,0,4,1773480604123456,0x6F2D34,0x7A6FC3AB2D34,0x6F726465722E706C61636564,0x7B2274656E616E74223A2261227D,0x5B345D),
(6547617226917803661,0,5,1773480605123456,0x6F2D35,0x7A6FC3AB2D35,0x6F726465722E706C61636564,0x7B2274656E616E74223A2261227D,0x5B355D),
(6547617226917803661,0,6,1773480606123456,0x6F2D36,0x7A6FC3AB2D36,0x6F726465722E706C61636564,0x7B2274656E616E74223A2261227D,0x5B365D),
(6547617226917803661,0,7,1773480607123456,0x6F2D37,0x7A6FC3AB2D37,0x6F726465722E706C61636564,0x7B2274656E616E74223A2261227D,0x5B375D),
(6547617226917803661,0,8,1773480608123456,0x6F2D38,0x7A6FC3AB2D38,0x6F726465722E706C61636564,0x7B2274656E616E74223A2261227D,0x5B385D),
(6547617226917803661,0,9,1773480609123456,0x6F2D39,'',0x6F726465722E706C61636564,NULL,NULL),
(6547617226917803661,0,10,1773480610123456,0x6F2D3130,0x7A6FC3AB2D3130,0x6F726465722E706C61636564,0x7B2274656E616E74223A2261227D,0x5B31305D),
(6547617226917803661,0,11,1773480611123456,0x6F2D3131,0x7A6FC3AB2D3131,0x6F726465722E706C61636564,0x7B2274656E616E74223A2261227D,0x5B31315D),
(6547617226917803661,0,12,1773480612123456,0x6F2D3132,0x7A6FC3AB2D3132,0x6F726465722E706C61636564,0x7B2274656E616E74223A2261227D,0x5B31325D);
/*!40000 ALTER TABLE `rheo_events` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `rheo_groups`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `rheo_groups` (
  `id` bigint(20) NOT NULL,
  `stream_id` bigint(20) NOT NULL,
  `name` varbinary(255) NOT NULL,
  `config` mediumblob NOT NULL,
  `paused_until` bigint(20) NOT NULL DEFAULT 0,
  `created_at` bigint(20) NOT NULL,
  `seen_at` bigint(20) NOT NULL,
  PRIMARY KEY (`id`),
  UNIQUE KEY `by_name` (`stream_id`,`name`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
LOCK TABLES `rheo_groups` WRITE;
/*!40000 ALTER TABLE `rheo_groups` DISABLE KEYS */;
INSERT INTO `rheo_groups` VALUES
(2945527648069100593,6547617226917803661,0x62696C6C696E67,0x7B227374617274223A22222C226F72646572696E67223A226E6F6E65222C226D61785F617474656D707473223A372C226D696E5F72657472795F64656C6179223A313030303030303030302C226D61785F72657472795F64656C6179223A333630303030303030303030307D,0,1798230730889381,1798230730889381),
(3726681590475907320,4481244294804232770,0x636F756E74,0x7B227374617274223A22222C226F72646572696E67223A226B6579222C226D61785F617474656D707473223A32352C226D696E5F72657472795F64656C6179223A313030303030303030302C226D61785F72657472795F64656C6179223A333630303030303030303030307D,0,1798230730869481,1798230730869481),
(4639931565106021271,6547617226917803661,0x7368697070696E67,0x7B227374617274223A22656E64222C226F72646572696E67223A22706172746974696F6E222C226D61785F617474656D707473223A32352C226D696E5F72657472795F64656C6179223A313030303030303030302C226D61785F72657472795F64656C6179223A333630303030303030303030302C2266696C746572223A7B227479706573223A5B226F726465722E706C61636564225D7D2C22706175736564223A2273746F636B74616B696E67222C227061757365645F756E74696C223A393232333337323033363835343737353830377D,9223372036854775807,1798230730907755,1798230730907755);
/*!40000 ALTER TABLE `rheo_groups` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `rheo_kept`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `rheo_kept` (
  `stream_id` bigint(20) NOT NULL,
  `part` smallint(6) NOT NULL,
  `seq` bigint(20) NOT NULL,
  `ts` bigint(20) NOT NULL,
  `id` varbinary(255) NOT NULL,
  `event_key` varbinary(1024) NOT NULL,
  `type` varbinary(255) NOT NULL,
  `metadata` mediumblob DEFAULT NULL,
  `payload` longblob NOT NULL,
  PRIMARY KEY (`stream_id`,`part`,`seq`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
LOCK TABLES `rheo_kept` WRITE;
/*!40000 ALTER TABLE `rheo_kept` DISABLE KEYS */;
INSERT INTO `rheo_kept` VALUES
(6547617226917803661,0,2,1773480602123456,0x6F2D32,0x7A6FC3AB2D32,0x6F726465722E706C61636564,0x7B2274656E616E74223A2261227D,0x5B325D);
/*!40000 ALTER TABLE `rheo_kept` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `rheo_keys`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `rheo_keys` (
  `stream_id` bigint(20) NOT NULL,
  `part` smallint(6) NOT NULL,
  `seq` bigint(20) NOT NULL,
  `event_key` varbinary(1024) NOT NULL,
  PRIMARY KEY (`stream_id`,`part`,`seq`),
  KEY `by_key` (`stream_id`,`event_key`,`part`,`seq`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
LOCK TABLES `rheo_keys` WRITE;
/*!40000 ALTER TABLE `rheo_keys` DISABLE KEYS */;
INSERT INTO `rheo_keys` VALUES
(6547617226917803661,0,10,0x7A6FC3AB2D3130),
(6547617226917803661,0,11,0x7A6FC3AB2D3131),
(6547617226917803661,0,12,0x7A6FC3AB2D3132),
(6547617226917803661,0,4,0x7A6FC3AB2D34),
(6547617226917803661,0,5,0x7A6FC3AB2D35),
(6547617226917803661,0,6,0x7A6FC3AB2D36),
(6547617226917803661,0,7,0x7A6FC3AB2D37),
(6547617226917803661,0,8,0x7A6FC3AB2D38);
/*!40000 ALTER TABLE `rheo_keys` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `rheo_lag`;
/*!50001 DROP VIEW IF EXISTS `rheo_lag`*/;
SET @saved_cs_client     = @@character_set_client;
SET character_set_client = utf8mb4;
/*!50001 CREATE VIEW `rheo_lag` AS SELECT
 NULL AS `stream`,
 NULL AS `consumer_group`,
 NULL AS `part`,
 NULL AS `frontier`,
 NULL AS `last_seq`,
 NULL AS `events_behind` */;
SET character_set_client = @saved_cs_client;
DROP TABLE IF EXISTS `rheo_ledgers`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `rheo_ledgers` (
  `group_id` bigint(20) NOT NULL,
  `part` smallint(6) NOT NULL,
  `version` bigint(20) NOT NULL,
  `cursor_seq` bigint(20) NOT NULL,
  `frontier` bigint(20) NOT NULL,
  `due_at` bigint(20) NOT NULL DEFAULT 9223372036854775807,
  `held_until` bigint(20) NOT NULL DEFAULT 0,
  `ledger` longblob NOT NULL,
  PRIMARY KEY (`group_id`,`part`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
LOCK TABLES `rheo_ledgers` WRITE;
/*!40000 ALTER TABLE `rheo_ledgers` DISABLE KEYS */;
INSERT INTO `rheo_ledgers` VALUES
(2945527648069100593,0,5472838069678713742,8,4,1798230730941651,0,0x0108032A0301086E6F2073746F636BC6CFA4C0B88AC0062100008DBA3638EB1961BEBFA4C0B88AC00602036F6C64230000D644522B0717D2A997AC9BC1D1AB0E0210EED3A5),
(3726681590475907320,0,369913477256613461,1,1,9223372036854775807,0,0x01010073A987D6),
(3726681590475907320,1,5892407961914240186,0,0,9223372036854775807,0,''),
(3726681590475907320,2,211467514682032397,2,0,0,0,0x01020228010462757379DEE79FC0B88AC006104E403289),
(4639931565106021271,0,5741226480590280631,12,12,9223372036854775807,-9223372036854775808,0x010C006093BB16);
/*!40000 ALTER TABLE `rheo_ledgers` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `rheo_migrations`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `rheo_migrations` (
  `version` int(11) NOT NULL,
  PRIMARY KEY (`version`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
LOCK TABLES `rheo_migrations` WRITE;
/*!40000 ALTER TABLE `rheo_migrations` DISABLE KEYS */;
INSERT INTO `rheo_migrations` VALUES
(1);
/*!40000 ALTER TABLE `rheo_migrations` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `rheo_partitions`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `rheo_partitions` (
  `stream_id` bigint(20) NOT NULL,
  `part` smallint(6) NOT NULL,
  `first_seq` bigint(20) NOT NULL DEFAULT 1,
  `last_seq` bigint(20) NOT NULL DEFAULT 0,
  PRIMARY KEY (`stream_id`,`part`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
LOCK TABLES `rheo_partitions` WRITE;
/*!40000 ALTER TABLE `rheo_partitions` DISABLE KEYS */;
INSERT INTO `rheo_partitions` VALUES
(4481244294804232770,0,1,2),
(4481244294804232770,1,1,0),
(4481244294804232770,2,1,2),
(6547617226917803661,0,4,12);
/*!40000 ALTER TABLE `rheo_partitions` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `rheo_pending`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `rheo_pending` (
  `stream_id` bigint(20) NOT NULL,
  `part` smallint(6) NOT NULL,
  `arrival` bigint(20) NOT NULL AUTO_INCREMENT,
  `ts` bigint(20) NOT NULL,
  `id` varbinary(255) NOT NULL,
  `event_key` varbinary(1024) NOT NULL,
  `type` varbinary(255) NOT NULL,
  `metadata` mediumblob DEFAULT NULL,
  `payload` longblob NOT NULL,
  PRIMARY KEY (`arrival`),
  KEY `by_stream` (`stream_id`,`arrival`),
  KEY `by_id` (`stream_id`,`id`)
) ENGINE=InnoDB AUTO_INCREMENT=2 DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
LOCK TABLES `rheo_pending` WRITE;
/*!40000 ALTER TABLE `rheo_pending` DISABLE KEYS */;
INSERT INTO `rheo_pending` VALUES
(6547617226917803661,0,1,1773480613123456,0x6F2D3133,0x7A6FC3AB2D3133,0x6F726465722E706C61636564,0x7B2274656E616E74223A2261227D,0x5B31335D);
/*!40000 ALTER TABLE `rheo_pending` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `rheo_rejected`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `rheo_rejected` (
  `group_id` bigint(20) NOT NULL,
  `part` smallint(6) NOT NULL,
  `seq` bigint(20) NOT NULL,
  `attempts` bigint(20) NOT NULL,
  `reason` blob NOT NULL,
  `failed_at` bigint(20) NOT NULL,
  PRIMARY KEY (`group_id`,`part`,`seq`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
LOCK TABLES `rheo_rejected` WRITE;
/*!40000 ALTER TABLE `rheo_rejected` DISABLE KEYS */;
INSERT INTO `rheo_rejected` VALUES
(2945527648069100593,0,2,1,0x6E6F2073746F636B,1798230730915157),
(2945527648069100593,0,4,1,0x6E6F2073746F636B,1798230730916487);
/*!40000 ALTER TABLE `rheo_rejected` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `rheo_schema_lease`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `rheo_schema_lease` (
  `id` int(11) NOT NULL,
  `holder` bigint(20) NOT NULL,
  `expires_at` bigint(20) NOT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
LOCK TABLES `rheo_schema_lease` WRITE;
/*!40000 ALTER TABLE `rheo_schema_lease` DISABLE KEYS */;
INSERT INTO `rheo_schema_lease` VALUES
(1,4183542853061496995,0);
/*!40000 ALTER TABLE `rheo_schema_lease` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `rheo_streams`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `rheo_streams` (
  `id` bigint(20) NOT NULL,
  `name` varbinary(255) NOT NULL,
  `config` blob NOT NULL,
  `created_at` bigint(20) NOT NULL,
  `changes` bigint(20) NOT NULL DEFAULT 0,
  PRIMARY KEY (`id`),
  UNIQUE KEY `by_name` (`name`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;
LOCK TABLES `rheo_streams` WRITE;
/*!40000 ALTER TABLE `rheo_streams` DISABLE KEYS */;
INSERT INTO `rheo_streams` VALUES
(4481244294804232770,0x766973697473,0x7B22706172746974696F6E73223A337D,1798230730866504,1),
(6547617226917803661,0x6F7264657273,0x7B22706172746974696F6E73223A312C226D61785F6576656E7473223A313030302C22696E6465785F6B657973223A747275657D,1798230730885349,5);
/*!40000 ALTER TABLE `rheo_streams` ENABLE KEYS */;
UNLOCK TABLES;
/*!50001 DROP VIEW IF EXISTS `rheo_dead_letters`*/;
/*!50001 SET @saved_cs_client          = @@character_set_client */;
/*!50001 SET @saved_cs_results         = @@character_set_results */;
/*!50001 SET @saved_col_connection     = @@collation_connection */;
/*!50001 SET character_set_client      = utf8mb4 */;
/*!50001 SET character_set_results     = utf8mb4 */;
/*!50001 SET collation_connection      = utf8mb4_general_ci */;
/*!50001 CREATE ALGORITHM=UNDEFINED */
/*!50013 DEFINER=`root`@`localhost` SQL SECURITY INVOKER */
/*!50001 VIEW `rheo_dead_letters` AS select convert(`s`.`name` using utf8mb4) AS `stream`,convert(`g`.`name` using utf8mb4) AS `consumer_group`,`d`.`part` AS `part`,`d`.`seq` AS `seq`,convert(coalesce(`e`.`id`,`k`.`id`) using utf8mb4) AS `id`,`d`.`attempts` AS `attempts`,convert(`d`.`reason` using utf8mb4) AS `reason`,TIMESTAMP'1970-01-01 00:00:00' + interval `d`.`failed_at` microsecond AS `failed_at`,convert(coalesce(`e`.`payload`,`k`.`payload`) using utf8mb4) AS `payload` from ((((`rheo_streams` `s` join `rheo_groups` `g` on(`g`.`stream_id` = `s`.`id`)) join `rheo_rejected` `d` on(`d`.`group_id` = `g`.`id`)) left join `rheo_events` `e` on(`e`.`stream_id` = `s`.`id` and `e`.`part` = `d`.`part` and `e`.`seq` = `d`.`seq`)) left join `rheo_kept` `k` on(`k`.`stream_id` = `s`.`id` and `k`.`part` = `d`.`part` and `k`.`seq` = `d`.`seq`)) */;
/*!50001 SET character_set_client      = @saved_cs_client */;
/*!50001 SET character_set_results     = @saved_cs_results */;
/*!50001 SET collation_connection      = @saved_col_connection */;
/*!50001 DROP VIEW IF EXISTS `rheo_event_log`*/;
/*!50001 SET @saved_cs_client          = @@character_set_client */;
/*!50001 SET @saved_cs_results         = @@character_set_results */;
/*!50001 SET @saved_col_connection     = @@collation_connection */;
/*!50001 SET character_set_client      = utf8mb4 */;
/*!50001 SET character_set_results     = utf8mb4 */;
/*!50001 SET collation_connection      = utf8mb4_general_ci */;
/*!50001 CREATE ALGORITHM=UNDEFINED */
/*!50013 DEFINER=`root`@`localhost` SQL SECURITY INVOKER */
/*!50001 VIEW `rheo_event_log` AS select convert(`s`.`name` using utf8mb4) AS `stream`,`e`.`part` AS `part`,`e`.`seq` AS `seq`,convert(`e`.`id` using utf8mb4) AS `id`,TIMESTAMP'1970-01-01 00:00:00' + interval `e`.`ts` microsecond AS `ts`,convert(`e`.`event_key` using utf8mb4) AS `event_key`,convert(`e`.`type` using utf8mb4) AS `type`,convert(`e`.`metadata` using utf8mb4) AS `metadata`,convert(`e`.`payload` using utf8mb4) AS `payload` from (`rheo_streams` `s` join `rheo_events` `e` on(`e`.`stream_id` = `s`.`id`)) */;
/*!50001 SET character_set_client      = @saved_cs_client */;
/*!50001 SET character_set_results     = @saved_cs_results */;
/*!50001 SET collation_connection      = @saved_col_connection */;
/*!50001 DROP VIEW IF EXISTS `rheo_lag`*/;
/*!50001 SET @saved_cs_client          = @@character_set_client */;
/*!50001 SET @saved_cs_results         = @@character_set_results */;
/*!50001 SET @saved_col_connection     = @@collation_connection */;
/*!50001 SET character_set_client      = utf8mb4 */;
/*!50001 SET character_set_results     = utf8mb4 */;
/*!50001 SET collation_connection      = utf8mb4_general_ci */;
/*!50001 CREATE ALGORITHM=UNDEFINED */
/*!50013 DEFINER=`root`@`localhost` SQL SECURITY INVOKER */
/*!50001 VIEW `rheo_lag` AS select convert(`s`.`name` using utf8mb4) AS `stream`,convert(`g`.`name` using utf8mb4) AS `consumer_group`,`l`.`part` AS `part`,`l`.`frontier` AS `frontier`,`p`.`last_seq` AS `last_seq`,greatest(0,`p`.`last_seq` - if(`l`.`frontier` < `l`.`cursor_seq`,`l`.`frontier`,greatest(`l`.`frontier`,`p`.`first_seq` - 1))) AS `events_behind` from (((`rheo_streams` `s` join `rheo_groups` `g` on(`g`.`stream_id` = `s`.`id`)) join `rheo_ledgers` `l` on(`l`.`group_id` = `g`.`id`)) join `rheo_partitions` `p` on(`p`.`stream_id` = `s`.`id` and `p`.`part` = `l`.`part`)) */;
/*!50001 SET character_set_client      = @saved_cs_client */;
/*!50001 SET character_set_results     = @saved_cs_results */;
/*!50001 SET collation_connection      = @saved_col_connection */;
/*!40103 SET TIME_ZONE=@OLD_TIME_ZONE */;
/*!40101 SET SQL_MODE=@OLD_SQL_MODE */;
/*!40014 SET FOREIGN_KEY_CHECKS=@OLD_FOREIGN_KEY_CHECKS */;
/*!40014 SET UNIQUE_CHECKS=@OLD_UNIQUE_CHECKS */;
/*!40101 SET CHARACTER_SET_CLIENT=@OLD_CHARACTER_SET_CLIENT */;
/*!40101 SET CHARACTER_SET_RESULTS=@OLD_CHARACTER_SET_RESULTS */;
/*!40101 SET COLLATION_CONNECTION=@OLD_COLLATION_CONNECTION */;
/*!40111 SET SQL_NOTES=@OLD_SQL_NOTES */;
